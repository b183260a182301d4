//! Explains why a client's certificate was rejected. rustls reports only the kind of error, not the certificate.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::CertificateProblem;
use crate::validation::{Usage, check_dates, check_usage, check_version, describe, issuer};

tokio::task_local! {
    /// The explanation for the handshake that is being polled. Putting it into rustls' error would change the alert.
    static EXPLANATION: RefCell<Option<String>>;
}

/// Runs a handshake, and replaces its error with the explanation if a [`Explaining`] verifier has one.
pub(crate) async fn explained<T>(handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let explain = |error: io::Error| match EXPLANATION.with(RefCell::take) {
        Some(explanation) => io::Error::new(error.kind(), explanation),
        None => error,
    };
    EXPLANATION
        .scope(RefCell::default(), async { handshake.await.map_err(explain) })
        .await
}

/// Leaves every decision to `inner`.
#[derive(Debug)]
pub(crate) struct Explaining {
    pub(crate) inner: Arc<dyn ClientCertVerifier>,
    /// The file, or the configuration key.
    pub(crate) trust_store: String,
}

impl ClientCertVerifier for Explaining {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.inner
            .verify_client_cert(leaf, intermediates, now)
            .inspect_err(|error| {
                let problem = check_version(leaf)
                    .and_then(|()| check_dates(leaf, now.as_secs() as i64))
                    .and_then(|()| check_usage(leaf, Usage::Client))
                    .err()
                    .unwrap_or_else(|| {
                        CertificateProblem::of_chain(error, &issuer(leaf), self.trust_store.clone())
                    });
                let explanation = format!("the peer's certificate {} {problem}", describe(leaf));
                let _ = EXPLANATION.try_with(|slot| slot.replace(Some(explanation)));
            })
    }

    fn offer_client_auth(&self) -> bool {
        self.inner.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
