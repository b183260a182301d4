//! Why a Kerberos login failed, for the broker's log.

use super::crypto::encryption_type_name;

/// Why a Kerberos login failed. The messages put principal names in quotes, because a client chooses some of them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
pub enum KerberosError {
    #[error("malformed {0}")]
    Malformed(&'static str),
    #[error("the token is not for the Kerberos 5 mechanism; SPNEGO and NTLM are not supported")]
    OtherMechanism,
    #[error(
        "the encryption type {} is weak or unsupported; give the service and the client AES keys in the KDC",
        encryption_type_name(*.0)
    )]
    EncryptionType(i64),
    #[error(
        "the ticket is for {requested:?}, but this listener is {expected}; check the client's \
         sasl.kerberos.service.name and the host name that it connects to"
    )]
    OtherService { requested: String, expected: String },
    #[error(
        "the keytab has no {} key of version {} for {service:?}; export the current keys, or have the client \
         get a new ticket",
        encryption_type_name(*.encryption_type),
        .version.map_or_else(|| "any".to_owned(), |version| version.to_string())
    )]
    NoKey {
        service: String,
        encryption_type: i64,
        version: Option<u32>,
    },
    #[error("the Kerberos {0} fails its integrity check: it was changed, or made with another key")]
    Integrity(&'static str),
    #[error("the ticket of {0:?} is not valid yet; check the clocks of the broker and the KDC")]
    NotYetValid(String),
    #[error("the ticket of {0:?} has expired; the client needs a new one")]
    Expired(String),
    #[error(
        "the ticket of {0:?} passed through realms that the KDC did not check; configure [capaths] on the KDC"
    )]
    UncheckedTransit(String),
    #[error("the client name in the authenticator differs from that in the ticket of {0:?}")]
    OtherClient(String),
    #[error("the clock of {client:?} differs from the broker's by {seconds} s; synchronize the clocks")]
    ClockSkew { client: String, seconds: u64 },
    #[error("the authenticator of {0:?} was already used, so it is rejected as a replay")]
    Replay(String),
    #[error("no rule of sasl.kerberos.principal.to.local.rules maps {0:?} to a name without / and @")]
    NoLocalName(String),
    #[error(
        "the client asks for a SASL security layer; use the quality of protection \"auth\", and SASL_SSL to encrypt"
    )]
    SecurityLayer,
}
