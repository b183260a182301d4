//! [`TrustAnchors`] as rustls' certificate verifiers.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::{TrustAnchors, host_name, path};
use crate::Certificate;
use crate::rejected_client::explain;
use crate::validation::{ServerOrClientUsage, parse};

/// How a client checks that the server's certificate is for the host that it connected to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HostCheck {
    /// False if `ssl.endpoint.identification.algorithm` is empty.
    pub(crate) enabled: bool,
    /// Whether the connecting side uses node certificates. If so, a server without a node certificate must list the
    /// host as an alternative name (not only as its common name), so that a client certificate from the same CA cannot
    /// impersonate a node.
    pub(crate) expects_node: bool,
}

/// Verifies servers, for a client.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub(crate) trust: Arc<TrustAnchors>,
    pub(crate) host_check: HostCheck,
}

/// Verifies clients, for a server.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trust: Arc<TrustAnchors>,
    is_required: bool,
    subjects: Vec<DistinguishedName>,
    /// The trust store's file or configuration key.
    place: String,
}

impl ClientVerifier {
    pub(crate) fn new(trust: Arc<TrustAnchors>, is_required: bool, place: String) -> Self {
        // Java's client presents only a certificate whose issuer is listed, so pinned certificates are listed too.
        let certificates = trust.certificates.iter().filter_map(|der| parse(der));
        let subjects = certificates
            .map(|parsed| parsed.subject().as_raw().to_vec().into())
            .collect();
        Self {
            trust,
            is_required,
            subjects,
            place,
        }
    }
}

/// Verifies a handshake signature. If webpki cannot parse the certificate, only its public key is used.
fn verify_tls12(
    algorithms: &WebPkiSupportedAlgorithms,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    if ParsedCertificate::try_from(certificate).is_ok() {
        return verify_tls12_signature(message, certificate, signed, algorithms);
    }
    let signer = parse(certificate).ok_or(CertificateError::BadEncoding)?;
    let offered = algorithms
        .mapping
        .iter()
        .filter(|(scheme, _)| *scheme == signed.scheme);
    let algorithms = offered.flat_map(|(_, algorithms)| algorithms.iter().copied());
    if path::verify_signature(algorithms, &signer, message, signed.signature()) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

fn verify_tls13(
    algorithms: &WebPkiSupportedAlgorithms,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    if ParsedCertificate::try_from(certificate).is_ok() {
        return verify_tls13_signature(message, certificate, signed, algorithms);
    }
    let signer = parse(certificate).ok_or(CertificateError::BadEncoding)?;
    verify_tls13_signature_with_raw_key(message, &signer.public_key().raw.into(), signed, algorithms)
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust
            .verify(leaf, intermediates, ServerOrClientUsage::Server, now)?;
        let is_node = || Certificate::read(leaf).is_ok_and(|peer| peer.node().is_some());
        let is_strict = self.host_check.expects_node && !is_node();
        if self.host_check.enabled || is_strict {
            host_name::verify(leaf, host, false).or_else(|error| {
                if is_strict || self.trust.constrains_names(leaf, intermediates) {
                    return Err(error);
                }
                host_name::verify(leaf, host, true)
            })?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(&self.trust.algorithms, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13(&self.trust.algorithms, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust
            .verify(leaf, intermediates, ServerOrClientUsage::Client, now)
            .inspect_err(|error| {
                explain(
                    leaf,
                    now,
                    self.trust
                        .problem_of(error, leaf, intermediates, self.place.clone()),
                );
            })?;
        Ok(ClientCertVerified::assertion())
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(&self.trust.algorithms, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13(&self.trust.algorithms, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// Accepts every certificate, for [`crate::HealthCheckTls`].
#[derive(Debug)]
pub(crate) struct AcceptAnyServerVerifier(pub(crate) WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AcceptAnyServerVerifier {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(&self.0, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13(&self.0, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
