//! Explains why a client's certificate was rejected. rustls reports only the kind of error, not the certificate.

use std::cell::RefCell;
use std::io;

use rustls::pki_types::UnixTime;

use crate::CertificateProblem;
use crate::validation::{ServerOrClientUsage, check_dates, check_signing, check_usage, describe};

tokio::task_local! {
    /// The reason why the client's certificate was rejected in the handshake that is being polled. It is passed
    /// separately, because putting it into rustls' error would change the TLS alert that is sent.
    static EXPLANATION: RefCell<Option<String>>;
}

/// Runs a handshake, and replaces its error with the explanation if the verifier called [`explain`].
pub(crate) async fn explained<T>(handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let explain = |error: io::Error| match EXPLANATION.with(RefCell::take) {
        Some(explanation) => io::Error::new(error.kind(), explanation),
        None => error,
    };
    EXPLANATION
        .scope(RefCell::default(), async { handshake.await.map_err(explain) })
        .await
}

/// Records why `leaf` was rejected. `of_chain` is the reason if the certificate itself has no fault.
pub(crate) fn explain(leaf: &[u8], now: UnixTime, of_chain: CertificateProblem) {
    let problem = check_dates(leaf, now.as_secs() as i64)
        .and_then(|()| check_usage(leaf, ServerOrClientUsage::Client))
        .and_then(|()| check_signing(leaf))
        .err()
        .unwrap_or(of_chain);
    let explanation = format!("the peer's certificate {} {problem}", describe(leaf));
    let _ = EXPLANATION.try_with(|slot| slot.replace(Some(explanation)));
}
