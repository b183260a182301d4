//! Verifies a client's ticket and authenticator (RFC 4120, section 3.2.3).

use std::fmt;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::crypto::{KeyUsage, check_encryption_type};
use super::messages::{ApRequest, Authenticator, TicketContents};
use super::{KerberosError, KerberosName, Keytab, LocalNameRules, ReplayCache, SecurityContext};

/// A listener's Kerberos settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosSettings {
    /// The keytab file's path, from the JAAS option `keyTab`.
    pub keytab: PathBuf,
    /// The service principal that clients' tickets must be for, from the JAAS option `principal`.
    pub service: ServicePrincipal,
    /// `sasl.kerberos.principal.to.local.rules`.
    pub rules: LocalNameRules,
    /// How far the clocks of clients and the KDC may differ from the broker's.
    pub clock_skew: Duration,
}

/// The principals whose tickets a listener accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServicePrincipal {
    /// Only tickets for this service principal are accepted.
    Exact(KerberosName),
    /// Tickets are accepted for any principal in the keytab whose first component is this service name, whatever its
    /// host.
    AnyHost(String),
}

impl ServicePrincipal {
    pub(super) fn matches(&self, name: &KerberosName) -> bool {
        match self {
            Self::Exact(own) => own == name,
            Self::AnyHost(service) => name.components.first() == Some(service),
        }
    }
}

impl fmt::Display for ServicePrincipal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exact(name) => name.fmt(f),
            Self::AnyHost(service) => write!(f, "{service}/*"),
        }
    }
}

/// Verifies the Kerberos ticket and authenticator in a client's first GSS-API token. `now` is the time since the Unix
/// epoch. The replay cache is locked only after decryption.
pub fn accept(
    token: &[u8],
    settings: &KerberosSettings,
    keytab: &Keytab,
    replays: &Mutex<ReplayCache>,
    now: Duration,
) -> Result<SecurityContext, KerberosError> {
    let request = ApRequest::parse(token)?;
    let ticket = decrypt_ticket(&request, &settings.service, keytab)?;
    let ciphertext = request.authenticator.ciphertext;
    let plaintext = ticket.session_key.decrypt(KeyUsage::Authenticator, ciphertext);
    let plaintext = plaintext.ok_or(KerberosError::Integrity("authenticator"))?;
    let authenticator = Authenticator::parse(&plaintext)?;

    let (now, skew) = (now.as_secs() as i64, settings.clock_skew.as_secs() as i64);
    validate(&ticket, &authenticator, now, skew)?;
    let client = &ticket.client;
    let user = settings.rules.local_name(client);
    let user = user.ok_or_else(|| KerberosError::NoLocalName(client.to_string()))?;

    let time = authenticator.time * 1_000_000 + i64::from(authenticator.microseconds);
    let oldest_valid = (now - skew).saturating_mul(1_000_000);
    let is_new =
        replays
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(client, time, ciphertext, oldest_valid);
    if !is_new {
        return Err(KerberosError::Replay(client.to_string()));
    }
    Ok(SecurityContext::new(ticket, authenticator, user))
}

fn decrypt_ticket(
    request: &ApRequest<'_>,
    service: &ServicePrincipal,
    keytab: &Keytab,
) -> Result<TicketContents, KerberosError> {
    if !service.matches(&request.service) {
        return Err(KerberosError::OtherService {
            requested: request.service.to_string(),
            expected: service.to_string(),
        });
    }
    let (encryption_type, version) = (request.ticket.encryption_type, request.ticket.key_version);
    check_encryption_type(encryption_type)?;
    let keys = keytab.keys(&request.service, encryption_type, version);
    if keys.is_empty() {
        // Hand-made keytabs often have a guessed key version, so try the newest key, as Java does.
        let newest = keytab.newest_key(&request.service, encryption_type);
        let plaintext = newest.and_then(|key| key.decrypt(KeyUsage::Ticket, request.ticket.ciphertext));
        let service = request.service.to_string();
        let plaintext = plaintext.ok_or(KerberosError::NoKey {
            service,
            encryption_type,
            version,
        })?;
        return TicketContents::parse(&plaintext);
    }
    let plaintext = keys
        .iter()
        .find_map(|key| key.decrypt(KeyUsage::Ticket, request.ticket.ciphertext));
    TicketContents::parse(&plaintext.ok_or(KerberosError::Integrity("ticket"))?)
}

fn validate(
    ticket: &TicketContents,
    authenticator: &Authenticator<'_>,
    now: i64,
    skew: i64,
) -> Result<(), KerberosError> {
    let client = ticket.client.to_string();
    let seconds = authenticator.time.abs_diff(now);
    if authenticator.client != ticket.client {
        Err(KerberosError::OtherClient(client))
    } else if seconds > skew.unsigned_abs() {
        Err(KerberosError::ClockSkew { client, seconds })
    } else if ticket.is_invalid || ticket.start - now > skew {
        Err(KerberosError::NotYetValid(client))
    } else if now - ticket.end > skew {
        Err(KerberosError::Expired(client))
    } else if ticket.has_unchecked_transit {
        Err(KerberosError::UncheckedTransit(client))
    } else {
        Ok(())
    }
}
