//! `ottla init`: creates or changes a cluster's folder on a workstation.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use cli::printable::print_line;
use cli::profiles::ProfileOfFile;

use super::bundle::{self, CONTROLLER_ID_OFFSET};
use super::description::{self, AuthorityStep, ClusterDescription, Placement};
use super::{IF_NEVER_RUN, client_files};
use crate::commands::certificates::{AUTHORITY, AUTHORITY_KEY};
use crate::commands::file_writer::{PUBLIC, SECRET, write_file};

const DESCRIPTION: &str = "cluster.json";
const ADMINISTRATOR_FILE: &str = "admin.properties";

/// The arguments of `ottla init`.
#[derive(Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// The cluster's folder. Its name also becomes the name of the administrator's profile.
    folder: PathBuf,
    /// A machine of a new cluster, by the address or name at which nodes and clients reach it. Give at least three, in three racks.
    #[arg(long = "machine", value_name = "HOST=RACK", value_parser = description::placement)]
    machines: Vec<Placement>,
    /// Add a name by which clients reach any broker, such as a DNS name for all machines. May be repeated.
    #[arg(long = "name", value_name = "HOST", value_parser = description::host)]
    names: Vec<String>,
    /// Add a machine with a broker. May be repeated.
    #[arg(long, value_name = "HOST=RACK", value_parser = description::placement)]
    add: Vec<Placement>,
    /// Give a machine's broker and controller to a new machine. Switch the old one off first.
    #[arg(long, value_name = "OLD=NEW", value_parser = replacement)]
    replace: Option<(String, String)>,
    /// The rack of the replacement, if it is not that of the old machine.
    #[arg(long, requires = "replace", value_parser = description::rack)]
    rack: Option<String>,
    /// Forget a machine after `ottla brokers decommission`.
    #[arg(long, value_name = "HOST", value_parser = description::host)]
    remove: Option<String>,
    /// Issue new certificates for all machines and for Prometheus.
    #[arg(long)]
    renew: bool,
    /// Take the next step in replacing the CA. Install the bundles on all machines after each step.
    #[arg(long, value_name = "STEP")]
    new_ca: Option<AuthorityStep>,
}

fn replacement(text: &str) -> anyhow::Result<(String, String)> {
    let (old, new) = text
        .split_once('=')
        .context("expected OLD=NEW, such as 10.0.0.3=10.0.0.5")?;
    Ok((description::host(old)?, description::host(new)?))
}

impl InitArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let shown = self.folder.display();
        // The profile and the administrator's file must work in any working directory.
        let folder = fs::canonicalize(&self.folder).or_else(|_| std::path::absolute(&self.folder))?;
        let name = folder.file_name().and_then(|name| name.to_str());
        let name = name.with_context(|| format!("{shown} has no name that can become a profile's"))?;
        let profile = ProfileOfFile::reserve(name, &folder.join(ADMINISTRATOR_FILE))?;
        let file = folder.join(DESCRIPTION);
        let created = if file.try_exists()? {
            None
        } else {
            ensure!(
                !self.machines.is_empty(),
                "{shown} has no {DESCRIPTION}. Name a cluster's folder, or create a new cluster with --machine"
            );
            let mut cluster = ClusterDescription::create(&self.machines)?;
            self.change(&mut cluster)?;
            create_folder(&folder)?;
            Some(cluster)
        };
        let lock = File::open(&folder).and_then(|folder| folder.lock().map(|()| folder));
        let _lock = lock.with_context(|| format!("cannot lock {shown}"))?;
        let earlier = read_description(&file)?;
        let mut cluster = match earlier.clone() {
            Some(mut cluster) => {
                cluster.check_created_with(&self.machines)?;
                self.change(&mut cluster)?;
                cluster
            }
            None => created.with_context(|| format!("{} was removed meanwhile", file.display()))?,
        };
        if earlier.as_ref() != Some(&cluster) {
            cluster.mark_changed(protocol::wall_ms());
            write_file(&file, bundle::encode(&cluster)?, SECRET, None)?;
        }
        write_derived_files(&folder, name, &cluster)?;
        for gone in self.remove.iter().chain(self.replace.iter().map(|(old, _)| old)) {
            if cluster.hosts().all(|host| host != gone) {
                storage::remove_durably(&bundle_file(&folder, gone))?;
            }
        }
        profile.save()?;
        self.print_next_steps(name, &cluster, earlier.as_ref());
        Ok(ExitCode::SUCCESS)
    }

    fn change(&self, cluster: &mut ClusterDescription) -> anyhow::Result<()> {
        if let Some(step) = self.new_ca {
            cluster.replace_authority(step)?;
        }
        if let Some(host) = &self.remove {
            cluster.remove(host)?;
        }
        if let Some((old, new)) = &self.replace {
            cluster.replace(old, new, self.rack.as_deref())?;
        }
        for placement in &self.add {
            cluster.add(placement)?;
        }
        for name in &self.names {
            cluster.add_name(name)?;
        }
        if self.renew {
            cluster.renew()?;
        }
        Ok(())
    }

    fn print_next_steps(
        &self,
        profile: &str,
        cluster: &ClusterDescription,
        earlier: Option<&ClusterDescription>,
    ) {
        let folder = self.folder.display();
        print_line!("cluster {}", cluster.cluster_id);
        for machine in &cluster.machines {
            let (Placement { host, rack }, number) = (&machine.placement, machine.number);
            let controller = machine
                .has_controller()
                .then(|| format!(", controller {}", number + CONTROLLER_ID_OFFSET));
            print_line!(
                "  {host} in rack {rack}: broker {number}{}",
                controller.unwrap_or_default()
            );
        }
        match earlier {
            None => print_line!(
                "{folder} has the CA's key and the administrator's password. Keep it secret, and back it up."
            ),
            Some(earlier) if earlier == cluster => print_line!("Nothing has changed."),
            Some(earlier) if !earlier.trust_store().contains(&cluster.trust_store()) => print_line!(
                "Give {} to every client and to Prometheus before the next step.",
                self.folder.join("clients").join(AUTHORITY).display()
            ),
            Some(_) => print_line!(
                "Prometheus needs the new files in {}.",
                self.folder.join("prometheus").display()
            ),
        }
        if let Some(host) = &self.remove {
            print_line!("Keep {host} from joining again at its next boot:");
            print_line!("  ssh root@{host} systemctl disable --now ottla-broker");
        }
        if let Some((old, new)) = &self.replace {
            print_line!(
                "Unless {new} is the same machine, erase {old} or disable its units. Otherwise its broker competes for the id whenever it runs."
            );
        }
        if !cluster.may_bootstrap() && earlier.is_none_or(ClusterDescription::may_bootstrap) {
            print_line!("From now on, a new controller only joins a running quorum. {IF_NEVER_RUN}.");
        }
        let hosts = cluster.hosts_changed_since(earlier);
        if !hosts.is_empty() {
            print_line!("Install the bundles, and check the cluster:");
            for host in hosts {
                print_line!(
                    "  ssh root@{host} ottla setup - < {}",
                    bundle_file(&self.folder, host).display()
                );
            }
            print_line!("  ottla doctor --profile {profile} --wait 5m");
        }
    }
}

fn bundle_file(folder: &Path, host: &str) -> PathBuf {
    folder.join(format!("{host}.bundle"))
}

/// A folder with other files may be a cluster's that has lost its description, and its keys may be the last copies.
fn create_folder(folder: &Path) -> anyhow::Result<()> {
    let shown = folder.display();
    storage::create_dir_durably(folder).with_context(|| format!("cannot create {shown}"))?;
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read {shown}"))? {
        let name = entry?.file_name();
        ensure!(
            name.as_encoded_bytes().starts_with(b"."),
            "{shown} has {} but no {DESCRIPTION}. Restore that file from a backup, or name an empty folder for a new cluster",
            name.display()
        );
    }
    fs::set_permissions(folder, Permissions::from_mode(0o700))
        .with_context(|| format!("cannot protect {shown}"))
}

fn read_description(file: &Path) -> anyhow::Result<Option<ClusterDescription>> {
    let context = || format!("cannot read {}", file.display());
    let bytes = storage::read_if_present(file).with_context(context)?;
    bytes
        .map(|bytes| bundle::decode(&bytes).with_context(context))
        .transpose()
}

fn write_derived_files(folder: &Path, name: &str, cluster: &ClusterDescription) -> anyhow::Result<()> {
    let (trust_store, issuer) = (cluster.trust_store(), cluster.issuer());
    for (subfolder, file, text, mode) in [
        ("ca", AUTHORITY, &issuer.certificate, PUBLIC),
        ("ca", AUTHORITY_KEY, &issuer.key, SECRET),
        ("clients", AUTHORITY, &trust_store, PUBLIC),
        (
            "clients",
            "java.properties",
            &client_files::java_template(cluster),
            PUBLIC,
        ),
        (
            "clients",
            "librdkafka.properties",
            &client_files::librdkafka_template(cluster),
            PUBLIC,
        ),
        ("prometheus", AUTHORITY, &trust_store, PUBLIC),
        ("prometheus", "prometheus.pem", &cluster.scraper_key_store, SECRET),
        (
            "prometheus",
            "prometheus.yml",
            &client_files::prometheus(cluster, name),
            PUBLIC,
        ),
    ] {
        let subfolder = folder.join(subfolder);
        storage::create_dir_durably(&subfolder)
            .with_context(|| format!("cannot create {}", subfolder.display()))?;
        write_file(&subfolder.join(file), text, mode, None)?;
    }
    for machine in &cluster.machines {
        let file = bundle_file(folder, &machine.placement.host);
        write_file(&file, bundle::encode(&cluster.bundle(machine))?, SECRET, None)?;
    }
    let file = folder.join(ADMINISTRATOR_FILE);
    let existing =
        storage::read_if_present(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let trusted = folder.join("clients").join(AUTHORITY);
    let text = client_files::administrator(cluster, &trusted.to_string_lossy(), existing.as_deref());
    write_file(&file, text, SECRET, None)
}
