//! Everything that `ottla init` knows about a cluster, and the changes to it. It is stored as one file, so that each change
//! is atomic, and every other file is derived from it. Repeating a change does nothing, except that a renewal renews again.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use cli::passwords;
use protocol::{BrokerId, DirectoryId, wall_ms};
use security::Secret;
use security::scram::{ITERATIONS, ScramMechanism};
use serde::{Deserialize, Serialize};
use transport::{Certificate, CertificateAuthority, CertificateSubject};

use super::SCRAPER;
use super::bundle::{AdministratorKeys, Bundle, BundleIdentity, CONTROLLER_ID_OFFSET};
use crate::commands::certificates::{AUTHORITY_DAYS, DAY, VALID_DAYS, node_holder};

/// The machines with the numbers up to this one also run a controller.
const CONTROLLERS: i32 = 3;

/// A machine as the operator names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Placement {
    pub(super) host: String,
    pub(super) rack: String,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Machine {
    pub(super) number: i32,
    pub(super) placement: Placement,
    /// The host that it has replaced.
    replaces: Option<String>,
    broker_key_store: String,
    controller_key_store: Option<String>,
}

impl Machine {
    pub(super) fn has_controller(&self) -> bool {
        self.number <= CONTROLLERS
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Authority {
    name: String,
    pub(super) certificate: String,
    pub(super) key: String,
}

impl Authority {
    /// Each CA has its own name, because clients choose the issuer in a trust store by its name.
    fn create() -> anyhow::Result<Self> {
        let name = format!("Ottla CA {}", DirectoryId::random());
        let authority = CertificateAuthority::create(&name, DAY * AUTHORITY_DAYS)?;
        Ok(Self {
            name,
            certificate: authority.certificate().to_owned(),
            key: authority.key().expose().to_owned(),
        })
    }

    /// A certificate expires no later than its CA, so that the warnings about its expiry cover the CA's too.
    fn issue(&self, subject: &CertificateSubject) -> anyhow::Result<String> {
        let expiry = Certificate::first_of(self.certificate.as_bytes())?.not_after;
        let left = u64::try_from(expiry - wall_ms() / 1000).map(Duration::from_secs);
        let left = left.context("the CA has expired: replace it, beginning with --new-ca trust")?;
        let authority = CertificateAuthority::from_pem(&self.certificate, &Secret::new(self.key.clone()))?;
        let issued = authority.issue(subject, left.min(DAY * VALID_DAYS))?;
        Ok(issued.key_store().expose().to_owned())
    }
}

/// The steps that replace the CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum AuthorityStep {
    /// Create the new CA, and trust both. After `issue`, this returns to certificates of the old one.
    Trust,
    /// Issue all certificates with the new CA.
    Issue,
    /// Stop trusting the old CA, and delete its key.
    Finish,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct ClusterDescription {
    pub(super) cluster_id: String,
    /// Milliseconds since 1970. Unlike a counter, it also grows in a folder that was restored from an old backup.
    changed_at: i64,
    /// The machines that the cluster was created with.
    first_machines: BTreeSet<Placement>,
    pub(super) machines: Vec<Machine>,
    /// The highest number so far. A removed machine's number is not used again, because its certificate stays valid.
    last_number: i32,
    /// Tells a repeated removal from a mistyped host.
    #[serde(default)]
    removed_hosts: BTreeSet<String>,
    pub(super) names: Vec<String>,
    authority: Authority,
    new_authority: Option<Authority>,
    is_new_authority_issuing: bool,
    pub(super) scraper_key_store: String,
    pub(super) first_password: String,
    /// Absent once a controller's machine has been replaced. The quorum then exists, and three replacements that were
    /// installed together must not bootstrap a second one.
    first_administrator: Option<AdministratorKeys>,
}

impl ClusterDescription {
    /// The first machine of each of the first three racks gets a controller.
    pub(super) fn create(placements: &[Placement]) -> anyhow::Result<Self> {
        let mut racks = BTreeSet::new();
        let (controllers, others): (Vec<_>, Vec<_>) = placements
            .iter()
            .partition(|placement| racks.len() < CONTROLLERS as usize && racks.insert(&placement.rack));
        ensure!(
            controllers.len() == CONTROLLERS as usize,
            "a new cluster needs machines in {CONTROLLERS} racks, and --machine names {}. If you do not know the racks, give \
             each machine its own",
            controllers.len()
        );
        let password = passwords::generate();
        let keys = passwords::credential(ScramMechanism::Sha512, *ITERATIONS.start(), &password)?;
        let mut cluster = Self {
            cluster_id: DirectoryId::random().to_string(),
            changed_at: 0,
            first_machines: placements.iter().cloned().collect(),
            machines: Vec::new(),
            last_number: 0,
            removed_hosts: BTreeSet::new(),
            names: Vec::new(),
            authority: Authority::create()?,
            new_authority: None,
            is_new_authority_issuing: false,
            scraper_key_store: String::new(),
            first_password: password.expose().to_owned(),
            first_administrator: Some(keys.into()),
        };
        cluster.renew()?;
        for placement in controllers.into_iter().chain(others) {
            cluster.add(placement)?;
        }
        Ok(cluster)
    }

    /// Accepts a repetition of the command that created the cluster.
    pub(super) fn check_created_with(&self, placements: &[Placement]) -> anyhow::Result<()> {
        ensure!(
            placements.is_empty() || self.first_machines == placements.iter().cloned().collect(),
            "this cluster was created with other machines. Use --add or --replace to change it, or another folder for a new cluster"
        );
        Ok(())
    }

    pub(super) fn add(&mut self, placement: &Placement) -> anyhow::Result<()> {
        if let Some(known) = self.machine(&placement.host) {
            let Placement { host, rack } = &known.placement;
            ensure!(
                *rack == placement.rack,
                "{host} is already a machine in rack {rack}"
            );
            return Ok(());
        }
        self.last_number += if self.last_number == CONTROLLER_ID_OFFSET {
            CONTROLLERS + 1
        } else {
            1
        };
        let machine = self.certified(self.last_number, placement.clone(), None)?;
        self.machines.push(machine);
        Ok(())
    }

    /// The new machine takes over the old one's node ids, so the cluster treats it as the old one with new disks.
    pub(super) fn replace(&mut self, old: &str, new: &str, rack: Option<&str>) -> anyhow::Result<()> {
        ensure!(
            old != new,
            "a machine that keeps the address {old} needs no change here: install its bundle with `ottla setup`"
        );
        if let Some(known) = self.machine(new) {
            let is_repeated = known.replaces.as_deref() == Some(old)
                && rack.is_none_or(|rack| rack == known.placement.rack);
            ensure!(
                is_repeated,
                "{new} is already a machine in rack {}",
                known.placement.rack
            );
            return Ok(());
        }
        let index = self.index_of(old)?;
        let replaced = &self.machines[index];
        let placement = Placement {
            host: new.to_owned(),
            rack: rack.unwrap_or(&replaced.placement.rack).to_owned(),
        };
        let machine = self.certified(replaced.number, placement, Some(old.to_owned()))?;
        if machine.has_controller() {
            self.first_administrator = None;
        }
        self.machines[index] = machine;
        Ok(())
    }

    pub(super) fn remove(&mut self, host: &str) -> anyhow::Result<()> {
        if self.machine(host).is_none() && self.removed_hosts.contains(host) {
            return Ok(());
        }
        let index = self.index_of(host)?;
        ensure!(
            !self.machines[index].has_controller(),
            "{host} runs one of the three controllers: use --replace {host}=NEW_HOST"
        );
        self.machines.remove(index);
        self.removed_hosts.insert(host.to_owned());
        Ok(())
    }

    /// Names can only be added, because a running node rejects a certificate that has lost one.
    pub(super) fn add_name(&mut self, name: &str) -> anyhow::Result<()> {
        if self.names.iter().any(|known| known == name) {
            return Ok(());
        }
        self.names.push(name.to_owned());
        self.renew()
    }

    pub(super) fn renew(&mut self) -> anyhow::Result<()> {
        let renewed = self.machines.iter().map(|machine| {
            self.certified(
                machine.number,
                machine.placement.clone(),
                machine.replaces.clone(),
            )
        });
        self.machines = renewed.collect::<anyhow::Result<_>>()?;
        self.scraper_key_store = self.issuer().issue(&CertificateSubject {
            name: SCRAPER.to_owned(),
            hosts: Vec::new(),
            node: None,
        })?;
        Ok(())
    }

    pub(super) fn replace_authority(&mut self, step: AuthorityStep) -> anyhow::Result<()> {
        match (step, self.new_authority.is_some(), self.is_new_authority_issuing) {
            (AuthorityStep::Trust, false, _) => self.new_authority = Some(Authority::create()?),
            (AuthorityStep::Trust, true, true) | (AuthorityStep::Issue, true, false) => {
                self.is_new_authority_issuing = step == AuthorityStep::Issue;
                self.renew()?;
            }
            (AuthorityStep::Finish, true, true) => {
                self.authority = self.issuer().clone();
                (self.new_authority, self.is_new_authority_issuing) = (None, false);
            }
            (AuthorityStep::Issue, false, _) => bail!("there is no new CA: begin with --new-ca trust"),
            (AuthorityStep::Finish, true, false) => {
                bail!("the certificates are still those of the old CA: continue with --new-ca issue")
            }
            (AuthorityStep::Trust, true, false)
            | (AuthorityStep::Issue, true, true)
            | (AuthorityStep::Finish, false, _) => {}
        }
        Ok(())
    }

    /// Whether the controllers' bundles may bootstrap a quorum.
    pub(super) fn may_bootstrap(&self) -> bool {
        self.first_administrator.is_some()
    }

    /// Makes the bundles newer than all earlier ones.
    pub(super) fn mark_changed(&mut self, now_ms: i64) {
        self.changed_at = now_ms.max(self.changed_at + 1);
    }

    pub(super) fn issuer(&self) -> &Authority {
        let new = self
            .new_authority
            .as_ref()
            .filter(|_| self.is_new_authority_issuing);
        new.unwrap_or(&self.authority)
    }

    fn trusted(&self) -> impl Iterator<Item = &Authority> {
        std::iter::once(&self.authority).chain(&self.new_authority)
    }

    pub(super) fn trust_store(&self) -> String {
        self.trusted()
            .map(|authority| authority.certificate.as_str())
            .collect()
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &String> {
        self.machines.iter().map(|machine| &machine.placement.host)
    }

    pub(super) fn controller_hosts(&self) -> impl Iterator<Item = &String> {
        let machines = self.machines.iter().filter(|machine| machine.has_controller());
        machines.map(|machine| &machine.placement.host)
    }

    pub(super) fn bundle(&self, machine: &Machine) -> Bundle {
        Bundle {
            identity: BundleIdentity {
                cluster_id: self.cluster_id.clone(),
                changed_at: self.changed_at,
                number: machine.number,
                host: machine.placement.host.clone(),
                trusted: self.trusted().map(|authority| authority.name.clone()).collect(),
                issuer: self.issuer().name.clone(),
            },
            rack: machine.placement.rack.clone(),
            names: self.names.clone(),
            controller_hosts: self.controller_hosts().cloned().collect(),
            trust_store: self.trust_store(),
            broker_key_store: machine.broker_key_store.clone(),
            controller_key_store: machine.controller_key_store.clone(),
            first_administrator: self
                .first_administrator
                .clone()
                .filter(|_| machine.has_controller()),
        }
    }

    /// The hosts that must install their bundle after the change from `earlier`.
    pub(super) fn hosts_changed_since(&self, earlier: Option<&Self>) -> Vec<&str> {
        let earlier = earlier.filter(|earlier| earlier.trust_store() == self.trust_store());
        let is_changed =
            |machine: &&Machine| earlier.is_none_or(|earlier| !earlier.machines.contains(machine));
        let changed = self.machines.iter().filter(is_changed);
        changed.map(|machine| machine.placement.host.as_str()).collect()
    }

    fn machine(&self, host: &str) -> Option<&Machine> {
        self.machines
            .iter()
            .find(|machine| machine.placement.host == host)
    }

    fn index_of(&self, host: &str) -> anyhow::Result<usize> {
        self.hosts().position(|known| known == host).with_context(|| {
            let hosts: Vec<&str> = self.hosts().map(String::as_str).collect();
            format!("{host} is not one of the machines: {}", hosts.join(", "))
        })
    }

    /// A machine with new certificates.
    fn certified(
        &self,
        number: i32,
        placement: Placement,
        replaces: Option<String>,
    ) -> anyhow::Result<Machine> {
        let issue = |id: i32, names: &[String]| {
            let hosts = std::iter::once(&placement.host).chain(names).cloned().collect();
            self.issuer().issue(&node_holder(BrokerId(id), hosts)?)
        };
        let controller = (number <= CONTROLLERS).then(|| issue(number + CONTROLLER_ID_OFFSET, &[]));
        Ok(Machine {
            number,
            broker_key_store: issue(number, &self.names)?,
            controller_key_store: controller.transpose()?,
            placement,
            replaces,
        })
    }
}

/// Parses an IP address or a DNS name, in one spelling for each. The result is safe in a file name and in a list.
pub(super) fn host(text: &str) -> anyhow::Result<String> {
    if let Ok(address) = text.parse::<IpAddr>() {
        ensure!(
            !address.is_unspecified(),
            "{text} is not the address of one machine"
        );
        return Ok(address.to_string());
    }
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    ensure!(
        text.len() <= 200
            && text.split('.').all(is_label)
            && text.bytes().any(|byte| byte.is_ascii_alphabetic()),
        "{text:?} is neither an IP address nor a host name of up to 200 characters. Give it without a port"
    );
    Ok(text.to_ascii_lowercase())
}

pub(super) fn rack(text: &str) -> anyhow::Result<String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    ensure!(
        (1..=64).contains(&text.len()) && text.bytes().all(is_allowed),
        "{text:?} is not a rack's name: use 1 to 64 letters, digits, ., - and _"
    );
    Ok(text.to_owned())
}

pub(super) fn placement(text: &str) -> anyhow::Result<Placement> {
    let (left, right) = text
        .split_once('=')
        .context("expected HOST=RACK, such as 10.0.0.1=a")?;
    Ok(Placement {
        host: host(left)?,
        rack: rack(right)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placements(text: &str) -> Vec<Placement> {
        text.split(' ').map(|text| placement(text).expect(text)).collect()
    }

    fn cluster() -> ClusterDescription {
        ClusterDescription::create(&placements("a1=a a2=a b1=b c1=c")).expect("three racks")
    }

    fn certificate(key_store: &str) -> Certificate {
        Certificate::first_of(key_store.as_bytes()).expect("readable")
    }

    #[test]
    fn the_controllers_are_in_three_racks() {
        let cluster = cluster();
        assert_eq!(Vec::from_iter(cluster.controller_hosts()), ["a1", "b1", "c1"]);
        let bundle = cluster.bundle(&cluster.machines[3]);
        assert_eq!((bundle.identity.number, bundle.identity.host.as_str()), (4, "a2"));
        assert!(bundle.controller_key_store.is_none() && bundle.first_administrator.is_none());
        for wrong in ["a1=a a2=a b1=b", "a1=a a1=b c1=c"] {
            assert!(ClusterDescription::create(&placements(wrong)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_bundle_has_neither_the_key_of_the_ca_nor_the_password() {
        let cluster = cluster();
        let text = super::super::bundle::encode(&cluster.bundle(&cluster.machines[0])).expect("encoded");
        let key_line = cluster.authority.key.lines().nth(2).expect("PEM");
        assert!(!text.contains(key_line) && !text.contains(&cluster.first_password));
    }

    #[test]
    fn a_replacement_keeps_the_ids_and_ends_all_bootstrapping() {
        let (before, mut cluster) = {
            let cluster = cluster();
            (cluster.clone(), cluster)
        };
        cluster.replace("c1", "c2", None).expect("replaced");
        assert_eq!(cluster.hosts_changed_since(Some(&before)), ["c2"]);
        let bundle = cluster.bundle(&cluster.machines[2]);
        let controller = certificate(&bundle.controller_key_store.expect("a controller"));
        assert_eq!(
            (controller.node(), bundle.rack.as_str()),
            (Some(BrokerId(103)), "c")
        );
        let mut bundles = cluster.machines.iter().map(|machine| cluster.bundle(machine));
        assert!(bundles.all(|bundle| bundle.first_administrator.is_none()));

        let once = cluster.clone();
        cluster.replace("c1", "c2", None).expect("repeated");
        cluster.add(&placements("a2=a")[0]).expect("known");
        cluster
            .check_created_with(&placements("c1=c a1=a a2=a b1=b"))
            .expect("repeated");
        cluster
            .check_created_with(&placements("a1=a b1=b d1=d"))
            .expect_err("another cluster");
        cluster.replace("b1", "c2", None).expect_err("taken");
        cluster.replace("d1", "d2", None).expect_err("unknown");
        cluster.remove("b1").expect_err("a controller");
        assert!(cluster == once);
    }

    #[test]
    fn no_node_id_is_used_twice() {
        let mut cluster = cluster();
        cluster.remove("a2").expect("a broker");
        cluster.add(&placements("a2=a")[0]).expect("added");
        cluster.last_number = 99;
        for placement in placements("x=a y=a") {
            cluster.add(&placement).expect("added");
        }
        let numbers: Vec<i32> = cluster.machines.iter().map(|machine| machine.number).collect();
        assert_eq!(numbers, [1, 2, 3, 5, 100, 104]);
    }

    #[test]
    fn a_renewal_keeps_every_name() {
        let mut cluster = cluster();
        cluster.add_name("kafka.example").expect("added");
        let before = cluster.clone();
        cluster.renew().expect("renewed");
        assert_eq!(cluster.hosts_changed_since(Some(&before)).len(), 4);
        let names = certificate(&cluster.machines[0].broker_key_store).alternative_names;
        assert_eq!(Vec::from_iter(&names), ["a1", "kafka.example", "ottla://node/1"]);
    }

    #[test]
    fn the_ca_is_replaced_in_three_steps_that_can_be_repeated() {
        let mut cluster = cluster();
        let old = cluster.authority.name.clone();
        cluster
            .replace_authority(AuthorityStep::Issue)
            .expect_err("too early");
        for (step, trusted, is_old) in [
            (AuthorityStep::Trust, 2, true),
            (AuthorityStep::Issue, 2, false),
            (AuthorityStep::Trust, 2, true),
            (AuthorityStep::Issue, 2, false),
            (AuthorityStep::Finish, 1, false),
        ] {
            let before = cluster.clone();
            cluster.replace_authority(step).expect("in order");
            assert_eq!(cluster.hosts_changed_since(Some(&before)).len(), 4);
            assert_eq!(cluster.trusted().count(), trusted);
            for key_store in [&cluster.machines[3].broker_key_store, &cluster.scraper_key_store] {
                assert_eq!(certificate(key_store).issuer.contains(&old), is_old, "{step:?}");
            }
            let once = cluster.clone();
            cluster.replace_authority(step).expect("repeated");
            assert!(cluster == once);
            if is_old {
                cluster
                    .replace_authority(AuthorityStep::Finish)
                    .expect_err("too early");
            }
        }
    }

    #[test]
    fn hosts_have_one_spelling() {
        assert_eq!(host("Kafka-1.Example").expect("a name"), "kafka-1.example");
        assert_eq!(host("FD00:0::1").expect("an address"), "fd00::1");
        for wrong in ["", "a:9092", "0.0.0.0", "10.0.0.256", "../a", "-a", "a,b", "a\nb"] {
            host(wrong).expect_err(wrong);
        }
    }
}
