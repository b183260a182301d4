//! A value that is built from files and rebuilt when they change.

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::material::TlsError;
use crate::source::{TlsFileContents, TlsMaterialSource};

/// The outcome of checking a key store and trust store for changed files.
#[derive(Debug)]
pub enum ReloadOutcome {
    /// The files have not changed, so nothing was reloaded.
    No,
    /// The files have changed and were reloaded. New handshakes use them.
    Yes,
    /// The files changed but are invalid, so the previous ones stay in use. Reported once per change.
    Refused(TlsError),
}

/// A value that is built from TLS files and rebuilt when they change. It holds the most recent `T` that was built
/// successfully.
pub(crate) struct Reloadable<T> {
    source: ArcSwap<TlsMaterialSource>,
    current: ArcSwap<T>,
    seen: Mutex<LastLoadedTlsFiles>,
}

struct LastLoadedTlsFiles {
    /// The contents of the key store and trust store from which the TLS configuration in use was built.
    accepted: TlsFileContents,
    /// The last rejected contents and the reason, so that the rejection is reported only once.
    rejected: Option<(Option<TlsFileContents>, String)>,
}

impl<T> Reloadable<T> {
    pub(crate) fn new(
        source: TlsMaterialSource,
        make: impl FnOnce(&TlsMaterialSource, &TlsFileContents) -> Result<T, TlsError>,
    ) -> Result<Self, TlsError> {
        let texts = source.read()?;
        Ok(Self {
            current: ArcSwap::from_pointee(make(&source, &texts)?),
            source: ArcSwap::from_pointee(source),
            seen: Mutex::new(LastLoadedTlsFiles {
                accepted: texts,
                rejected: None,
            }),
        })
    }

    pub(crate) fn current(&self) -> Arc<T> {
        self.current.load_full()
    }

    pub(crate) fn source(&self) -> Arc<TlsMaterialSource> {
        self.source.load_full()
    }

    /// Why the files were rejected when they were last read, if they were.
    pub(crate) fn rejection(&self) -> Option<String> {
        self.seen.lock().rejected.as_ref().map(|(_, why)| why.clone())
    }

    /// Switches to other files. `made` was built from `texts`, their contents.
    pub(crate) fn replace(&self, source: TlsMaterialSource, texts: TlsFileContents, made: T) {
        let mut seen = self.seen.lock();
        self.source.store(Arc::new(source));
        self.current.store(Arc::new(made));
        *seen = LastLoadedTlsFiles {
            accepted: texts,
            rejected: None,
        };
    }

    /// Reads the TLS files again and, if they have changed, rebuilds the value with `make`, which may reject them.
    /// Rejected files are tried again by every call, because a certificate may have become valid.
    pub(crate) fn renew(
        &self,
        make: impl FnOnce(&TlsMaterialSource, &TlsFileContents, &T) -> Result<T, TlsError>,
    ) -> ReloadOutcome {
        let mut seen = self.seen.lock();
        let source = self.source();
        let (texts, error) = match source.read() {
            Ok(texts) if texts == seen.accepted => {
                return seen
                    .rejected
                    .take()
                    .map_or(ReloadOutcome::No, |_| ReloadOutcome::Yes);
            }
            Ok(texts) => match make(&source, &texts, &self.current()) {
                Ok(made) => {
                    self.current.store(Arc::new(made));
                    *seen = LastLoadedTlsFiles {
                        accepted: texts,
                        rejected: None,
                    };
                    return ReloadOutcome::Yes;
                }
                Err(error) => (Some(texts), error),
            },
            Err(error) => (None, error),
        };
        let rejected = Some((texts, error.to_string()));
        if seen.rejected == rejected {
            return ReloadOutcome::No;
        }
        seen.rejected = rejected;
        ReloadOutcome::Refused(error)
    }
}
