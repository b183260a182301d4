//! A listener's keytab file, and the replay cache. [`security::kerberos`] verifies the tickets.

use std::fs::File;
use std::io::{self, Read};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use security::kerberos::{
    self, InvalidKeytab, KerberosError, KerberosSettings, Keytab, ReplayCache, SecurityContext,
};

const MAX_KEYTAB_BYTES: u64 = 1 << 20;

/// The replay cache for Kerberos authenticators. All listeners share it, because they may accept the same tickets.
static REPLAY_CACHE: LazyLock<Mutex<ReplayCache>> = LazyLock::new(Mutex::default);

/// Why a keytab file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeytabFileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the file is larger than 1 MiB")]
    TooLarge,
    #[error(transparent)]
    Invalid(#[from] InvalidKeytab),
}

/// Accepts Kerberos logins for one listener.
#[derive(Debug)]
pub(super) struct KerberosAcceptor {
    settings: KerberosSettings,
    loaded: parking_lot::Mutex<LoadedKeytab>,
}

#[derive(Debug)]
struct LoadedKeytab {
    keytab: Arc<Keytab>,
    /// The keytab reload error that was logged last, kept so that it is not logged again for every login.
    problem: Option<String>,
}

impl KerberosAcceptor {
    /// Creates the acceptor. Fails if the keytab has no usable key for the service.
    pub(super) fn new(settings: KerberosSettings) -> Result<Self, KeytabFileError> {
        let keytab = read_keytab(&settings)?;
        keytab.check_serves(&settings.service)?;
        let loaded = LoadedKeytab {
            keytab: Arc::new(keytab),
            problem: None,
        };
        Ok(Self {
            settings,
            loaded: loaded.into(),
        })
    }

    /// Verifies a client's first token. Blocks, because it reads the keytab.
    pub(super) fn accept(&self, token: &[u8], now: Duration) -> Result<SecurityContext, KerberosError> {
        kerberos::accept(token, &self.settings, &self.current_keytab(), &REPLAY_CACHE, now)
    }

    /// Why a start with the keytab as it is now would fail, if it would. This blocks.
    pub(super) fn rejection(&self) -> Option<String> {
        let error = Self::new(self.settings.clone()).err()?;
        Some(format!(
            "the keytab {} cannot be used: {error}",
            self.settings.keytab.display()
        ))
    }

    /// Reloads the keytab file and returns its keys. This happens for every login, as in MIT Kerberos, because the KDC
    /// uses a new key from the moment it is exported. A file that cannot be parsed may be half written, so the previous
    /// keys then stay in use.
    fn current_keytab(&self) -> Arc<Keytab> {
        let mut loaded = self.loaded.lock();
        let problem = read_keytab(&self.settings)
            .map(|keytab| loaded.keytab = Arc::new(keytab))
            .err()
            .map(|error| error.to_string());
        if let Some(error) = problem.as_ref().filter(|_| problem != loaded.problem) {
            let path = self.settings.keytab.display();
            tracing::warn!(%path, %error, "cannot reload the keytab; the previous Kerberos keys stay in use");
        }
        loaded.problem = problem;
        Arc::clone(&loaded.keytab)
    }
}

fn read_keytab(settings: &KerberosSettings) -> Result<Keytab, KeytabFileError> {
    let mut bytes = Vec::new();
    File::open(&settings.keytab)?
        .take(MAX_KEYTAB_BYTES + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_KEYTAB_BYTES {
        return Err(KeytabFileError::TooLarge);
    }
    Ok(Keytab::parse(&bytes)?)
}
