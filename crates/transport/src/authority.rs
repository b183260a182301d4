//! A certificate authority for a cluster that has no other.

use std::fmt;
use std::time::{Duration, SystemTime};

use protocol::BrokerId;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, SanType,
};
use security::Secret;

use crate::certificate::NODE_URI;

/// How far certificates are backdated, to tolerate clocks that lag on other machines.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

/// A certificate authority. Anyone with its private key can issue a certificate for a cluster member.
pub struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

/// The identity to put in a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateSubject {
    /// The common name. May be empty if there are alternative names.
    pub name: String,
    /// The DNS names and IP addresses at which the holder is reached.
    pub hosts: Vec<String>,
    /// The node id, or `None` for a client.
    pub node: Option<BrokerId>,
}

/// A certificate with its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedCertificate {
    /// The certificate, as PEM.
    pub certificate: String,
    /// The private key, as PEM.
    pub key: Secret,
}

/// Why no certificate could be made.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// The CA's own certificate or key cannot be used.
    #[error("the CA cannot be used to issue certificates: {0}")]
    Authority(#[source] rcgen::Error),
    /// A name is not valid in a certificate.
    #[error("{name:?} is not a valid name for a certificate: {source}")]
    Name {
        /// The name.
        name: String,
        /// The error from parsing the name.
        #[source]
        source: rcgen::Error,
    },
    /// The certificate could not be signed.
    #[error("failed to create the certificate: {0}")]
    Issue(#[from] rcgen::Error),
}

impl fmt::Debug for CertificateAuthority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateAuthority").finish_non_exhaustive()
    }
}

impl CertificateAuthority {
    /// Creates a new CA.
    pub fn create(name: &str, valid: Duration) -> Result<Self, AuthorityError> {
        let mut params = params(name, valid);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        let certificate = params.self_signed(&key)?.pem();
        Ok(Self {
            issuer: Issuer::new(params, key),
            certificate,
        })
    }

    /// Loads an existing CA from its certificate and key.
    pub fn from_pem(certificate: &str, key: &Secret) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pem(key.expose()).map_err(AuthorityError::Authority)?;
        let issuer = Issuer::from_ca_cert_pem(certificate, key).map_err(AuthorityError::Authority)?;
        Ok(Self {
            issuer,
            certificate: certificate.to_owned(),
        })
    }

    /// The CA's public certificate.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// The CA's private key, which must be kept secret.
    pub fn key(&self) -> Secret {
        Secret::new(self.issuer.key().serialize_pem())
    }

    /// Issues a certificate for both server and client authentication.
    pub fn issue(
        &self,
        holder: &CertificateSubject,
        valid: Duration,
    ) -> Result<IssuedCertificate, AuthorityError> {
        let mut params = params(&holder.name, valid);
        for host in &holder.hosts {
            params.subject_alt_names.push(host_name(host)?);
        }
        if let Some(BrokerId(node)) = holder.node {
            let uri = format!("{NODE_URI}{node}").try_into()?;
            params.subject_alt_names.push(SanType::URI(uri));
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = KeyPair::generate()?;
        Ok(IssuedCertificate {
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            key: Secret::new(key.serialize_pem()),
        })
    }
}

impl IssuedCertificate {
    /// The key and certificate in one PEM text, for `ssl.keystore.location`.
    pub fn key_store(&self) -> Secret {
        Secret::new(format!("{}{}", self.key.expose(), self.certificate))
    }
}

fn params(name: &str, valid: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    if !name.is_empty() {
        params.distinguished_name.push(DnType::CommonName, name);
    }
    let now = SystemTime::now();
    params.not_before = (now - CLOCK_SKEW).into();
    params.not_after = (now + valid).into();
    params
}

fn host_name(host: &str) -> Result<SanType, AuthorityError> {
    if let Ok(address) = host.parse() {
        return Ok(SanType::IpAddress(address));
    }
    let name = host.try_into().map_err(|source| AuthorityError::Name {
        name: host.to_owned(),
        source,
    })?;
    Ok(SanType::DnsName(name))
}
