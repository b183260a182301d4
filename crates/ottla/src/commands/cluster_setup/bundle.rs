//! The file that carries one machine's identity and keys from `ottla init` to `ottla setup`.

use anyhow::{Context, ensure};
use protocol::BrokerId;
use security::scram::ScramCredential;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The version of `cluster.json`, of a bundle and of `machine.json`.
pub(super) const FORMAT_VERSION: u32 = 1;
/// The id of a machine's controller exceeds that of its broker by this much.
pub(super) const CONTROLLER_ID_OFFSET: i32 = 100;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Bundle {
    pub(super) identity: BundleIdentity,
    pub(super) rack: String,
    /// Further names by which clients reach the brokers.
    pub(super) names: Vec<String>,
    pub(super) controller_hosts: Vec<String>,
    /// The certificates of the trusted CAs, as PEM.
    pub(super) trust_store: String,
    /// The keys and certificates of the machine's nodes, as PEM.
    pub(super) broker_key_store: String,
    pub(super) controller_key_store: Option<String>,
    /// Present if the controller may bootstrap the quorum.
    pub(super) first_administrator: Option<AdministratorKeys>,
}

/// What a machine remembers of the bundle that it installed last. It has no secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BundleIdentity {
    pub(super) cluster_id: String,
    /// When the cluster's description last changed, in milliseconds since 1970.
    pub(super) changed_at: i64,
    /// The machine's number, which is its broker's id.
    pub(super) number: i32,
    pub(super) host: String,
    /// The names of the trusted CAs, and of the one that has issued the machine's certificates.
    pub(super) trusted: Vec<String>,
    pub(super) issuer: String,
}

/// The SCRAM-SHA-512 keys that verify the administrator's first password. They are not enough to log in.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct AdministratorKeys {
    salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
    iterations: u32,
}

impl From<ScramCredential> for AdministratorKeys {
    fn from(credential: ScramCredential) -> Self {
        Self {
            salt: credential.salt,
            stored_key: credential.stored_key,
            server_key: credential.server_key,
            iterations: credential.iterations,
        }
    }
}

impl From<AdministratorKeys> for ScramCredential {
    fn from(keys: AdministratorKeys) -> Self {
        Self {
            salt: keys.salt,
            stored_key: keys.stored_key,
            server_key: keys.server_key,
            iterations: keys.iterations,
        }
    }
}

impl BundleIdentity {
    pub(super) fn broker_id(&self) -> BrokerId {
        BrokerId(self.number)
    }

    pub(super) fn controller_id(&self) -> BrokerId {
        BrokerId(self.number.saturating_add(CONTROLLER_ID_OFFSET))
    }

    pub(super) fn is_same_machine(&self, other: &Self) -> bool {
        (&self.cluster_id, self.number) == (&other.cluster_id, other.number)
    }

    /// Fails if this bundle would undo a change on a machine that has `installed`, or cut it off from the others.
    pub(super) fn check_follows(&self, installed: &Self) -> anyhow::Result<()> {
        ensure!(
            self.is_same_machine(installed),
            "this is machine {} of cluster {}, but the bundle is for machine {} of cluster {}. Use this machine's bundle",
            installed.number,
            installed.cluster_id,
            self.number,
            self.cluster_id
        );
        ensure!(
            self.changed_at >= installed.changed_at,
            "the bundle is of {}, and this machine has one of {}. Use the current bundle",
            cli::admin::timestamp::format(self.changed_at),
            cli::admin::timestamp::format(installed.changed_at)
        );
        ensure!(
            installed.trusted.contains(&self.issuer) && self.trusted.contains(&installed.issuer),
            "this machine has missed a step of `ottla init --new-ca`. If the other machines have taken that step, or \
             `--new-ca finish` has run, use --force on every machine that refuses its bundle. Otherwise the others would \
             reject this one, so go back with `--new-ca trust`"
        );
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    contents: T,
}

pub(super) fn encode(contents: &impl Serialize) -> anyhow::Result<String> {
    let version = FORMAT_VERSION;
    Ok(serde_json::to_string_pretty(&Versioned { version, contents })? + "\n")
}

/// An error has only the position, because the library's message may quote a key.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> anyhow::Result<T> {
    let file: Versioned<serde_json::Value> = serde_json::from_slice(bytes)
        .map_err(|error| anyhow::anyhow!("it is damaged or incomplete at line {}", error.line()))?;
    ensure!(
        file.version == FORMAT_VERSION,
        "it has version {}, which needs a newer ottla",
        file.version
    );
    let contents = serde_json::from_value(file.contents).ok();
    contents.context("it has other contents than expected")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(changed_at: i64, trusted: &[&str], issuer: &str) -> BundleIdentity {
        BundleIdentity {
            cluster_id: "east".to_owned(),
            changed_at,
            number: 3,
            host: "a".to_owned(),
            trusted: trusted.iter().map(|&name| name.to_owned()).collect(),
            issuer: issuer.to_owned(),
        }
    }

    #[test]
    fn the_steps_of_a_new_ca_are_installed_in_order() {
        let steps = [
            identity(1, &["old"], "old"),
            identity(2, &["old", "new"], "old"),
            identity(3, &["old", "new"], "new"),
            identity(4, &["new"], "new"),
        ];
        for (from, installed) in steps.iter().enumerate() {
            for (to, bundle) in steps.iter().enumerate() {
                let is_allowed = to == from || to == from + 1;
                assert_eq!(
                    bundle.check_follows(installed).is_ok(),
                    is_allowed,
                    "{from} to {to}"
                );
            }
        }
    }

    #[test]
    fn a_file_of_another_version_or_kind_is_refused_without_quoting_it() {
        let own = identity(1, &["old"], "old");
        let text = encode(&own).expect("encoded");
        assert_eq!(decode::<BundleIdentity>(text.as_bytes()).expect("whole"), own);
        for (bytes, reason) in [
            (&text[..text.len() / 2], "incomplete"),
            (r#"{"version": 2, "contents": 0}"#, "newer ottla"),
            (r#"{"version": 1, "contents": "Geheim"}"#, "other contents"),
            (r#"{"version": "Geheim"}"#, "damaged"),
        ] {
            let error = format!(
                "{:#}",
                decode::<BundleIdentity>(bytes.as_bytes()).expect_err(bytes)
            );
            assert!(error.contains(reason) && !error.contains("Geheim"), "{error}");
        }
    }
}
