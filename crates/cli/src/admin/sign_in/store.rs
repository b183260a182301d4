//! Stores each login in a file that only its user can read, and renews its tokens.
//!
//! Files are replaced atomically, so reading needs no lock. Every change holds the directory's lock, because a provider that
//! rotates refresh tokens ends the login if two commands present the same one.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::Context;
use kafka_client::TokenSource;
use properties::client_file::ClientProperties;
use protocol::wall_ms;
use security::Secret;
use serde::{Deserialize, Serialize};

use super::provider::{ProviderClient, Tokens};
use super::selection::ClusterAddress;
use crate::profiles::config_directory;

/// Tells a login's file from a token file in [`StoredLogin::PROPERTY`].
const VALUE_PREFIX: &str = "ottla-login:";

/// The content of a login's file.
#[derive(Serialize, Deserialize)]
pub(super) struct LoginRecord {
    pub(super) cluster: ClusterAddress,
    pub(super) client: ProviderClient,
    pub(super) tokens: Tokens,
}

/// The directory of a user's logins. No two logins have an address in common.
pub(super) struct LoginStore(PathBuf);

impl LoginStore {
    pub(super) fn of_user() -> anyhow::Result<Self> {
        let directory = config_directory()
            .context("logins need a configuration directory: set HOME or XDG_CONFIG_HOME")?;
        Ok(Self(directory.join("logins")))
    }

    pub(super) fn find(&self, cluster: &ClusterAddress) -> Option<(StoredLogin, LoginRecord)> {
        let mut logins = self.readable().into_iter();
        logins.find(|(_, record)| record.cluster.covers(cluster))
    }

    /// Replaces the logins for the same addresses. The file gets a new name, so that a running command never continues with
    /// the tokens of another user or cluster.
    pub(super) fn insert(&self, record: &LoginRecord) -> anyhow::Result<()> {
        let _lock = lock(&self.0)?;
        self.remove_while_locked(&record.cluster)?;
        StoredLogin(self.0.join(format!("{:016x}.json", rand::random::<u64>()))).write(record)
    }

    /// Deletes and returns the logins that have one of these addresses.
    pub(super) fn remove(&self, cluster: &ClusterAddress) -> anyhow::Result<Vec<LoginRecord>> {
        let _lock = lock(&self.0)?;
        self.remove_while_locked(cluster)
    }

    fn remove_while_locked(&self, cluster: &ClusterAddress) -> anyhow::Result<Vec<LoginRecord>> {
        let mut removed = Vec::new();
        for (StoredLogin(path), record) in self.readable() {
            if record.cluster.overlaps(cluster) {
                fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))?;
                removed.push(record);
            }
        }
        Ok(removed)
    }

    /// Skips what cannot be read, because it must not stop the commands for other clusters.
    fn readable(&self) -> Vec<(StoredLogin, LoginRecord)> {
        let read = |entry: io::Result<fs::DirEntry>| {
            let login = StoredLogin(entry.ok()?.path());
            let record = login.read().ok()?;
            (login.0.extension()? == "json").then_some((login, record))
        };
        fs::read_dir(&self.0)
            .into_iter()
            .flatten()
            .filter_map(read)
            .collect()
    }
}

/// The file of one login.
#[derive(Clone, Debug)]
pub(crate) struct StoredLogin(PathBuf);

impl StoredLogin {
    /// The client property that names the file. librdkafka passes its value to the callback that asks for a token.
    pub(super) const PROPERTY: &str = "sasl.oauthbearer.config";

    pub(crate) fn of(properties: &ClientProperties) -> Option<Self> {
        Self::from_property_value(properties.get(Self::PROPERTY)?)
    }

    pub(crate) fn from_property_value(value: &str) -> Option<Self> {
        value.strip_prefix(VALUE_PREFIX).map(|path| Self(path.into()))
    }

    pub(crate) fn property_value(&self) -> String {
        format!("{VALUE_PREFIX}{}", self.0.display())
    }

    /// Returns a valid access token, and when to renew it in milliseconds since 1970. It blocks during a renewal.
    pub(crate) fn access_token(&self) -> anyhow::Result<(Secret, i64)> {
        let mut tokens = self.read()?.tokens;
        if wall_ms() >= tokens.renew_at_ms {
            tokens = self.renew()?;
        }
        Ok((Secret::new(tokens.access), tokens.renew_at_ms))
    }

    fn renew(&self) -> anyhow::Result<Tokens> {
        let _lock = lock(self.0.parent().context("the login's file has no directory")?)?;
        // Another command may have renewed the tokens while this one waited for the lock.
        let mut record = self.read()?;
        if wall_ms() < record.tokens.renew_at_ms {
            return Ok(record.tokens);
        }
        match record.client.renew(&record.tokens) {
            Ok(tokens) => record.tokens = tokens,
            // The old token is still valid. The next attempt is after half of its remaining time.
            Err(_) if wall_ms() < record.tokens.expires_at_ms => {
                record.tokens.renew_at_ms = wall_ms().midpoint(record.tokens.expires_at_ms);
            }
            Err(error) => {
                return Err(error.context(format!(
                    "the login for {} has expired and cannot be renewed (run `ottla login` again, or `ottla logout`)",
                    record.cluster.servers()
                )));
            }
        }
        self.write(&record)?;
        Ok(record.tokens)
    }

    fn read(&self) -> anyhow::Result<LoginRecord> {
        let json = fs::read(&self.0).ok();
        let record: Option<LoginRecord> = json.and_then(|json| serde_json::from_slice(&json).ok());
        record.context("the stored login was removed or replaced: repeat the command after `ottla login`")
    }

    fn write(&self, record: &LoginRecord) -> anyhow::Result<()> {
        let json = serde_json::to_vec(record)?;
        let temporary = self.0.with_file_name("new.tmp");
        create_private(&temporary)
            .and_then(|mut file| {
                file.write_all(&json)?;
                file.sync_all()?;
                fs::rename(&temporary, &self.0)
            })
            .with_context(|| format!("cannot write {}", self.0.display()))
    }
}

impl TokenSource for StoredLogin {
    fn token(&self) -> anyhow::Result<Secret> {
        Ok(self.access_token()?.0)
    }
}

/// Creates the directory, and waits for its lock. The lock is held until the file is closed.
fn lock(directory: &Path) -> anyhow::Result<File> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .and_then(|()| create_private(&directory.join("lock")))
        .and_then(|file| file.lock().map(|()| file))
        .with_context(|| format!("cannot lock {}", directory.display()))
}

fn create_private(path: &Path) -> io::Result<File> {
    File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
}
