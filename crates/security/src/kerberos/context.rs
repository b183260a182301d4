//! The security layer negotiation (RFC 4752, section 3.2), in Wrap tokens without confidentiality (RFC 4121, section 4.2).

use subtle::ConstantTimeEq;

use super::KerberosError;
use super::crypto::{KerberosKey, KeyUsage};
use super::messages::{ACCEPTOR_SEQUENCE_NUMBER, Authenticator, TicketContents};

const SENT_BY_ACCEPTOR: u8 = 1;
const SEALED: u8 = 2;
const ACCEPTOR_SUBKEY: u8 = 4;
/// The SASL security layer "none", which is the only one that the broker offers. Kafka's protocol never wraps requests.
const NO_SECURITY_LAYER: u8 = 1;
const MAX_WRAP_BYTES: usize = 4096;

/// The GSS-API security context of a client whose Kerberos ticket was accepted. The client is logged in once
/// [`SecurityContext::finish`] succeeds.
#[derive(Clone, Debug)]
pub struct SecurityContext {
    user: String,
    key: KerberosKey,
    /// The flag bit for GSS-API wrap tokens that says whose key protects them: [`ACCEPTOR_SUBKEY`] if the broker chose
    /// the key, or else 0.
    key_flag: u8,
    sequence_number: u32,
    mutual_response: Option<Vec<u8>>,
}

impl SecurityContext {
    pub(super) fn new(ticket: TicketContents, authenticator: Authenticator<'_>, user: String) -> Self {
        let key = authenticator.subkey.as_ref().unwrap_or(&ticket.session_key);
        let mut context = Self {
            user,
            key: key.clone(),
            key_flag: 0,
            // Without a response, both directions start with the client's number.
            sequence_number: authenticator.sequence_number,
            mutual_response: None,
        };
        if authenticator.wants_mutual_authentication {
            // A new key makes a recorded exchange useless, even against a broker that has not seen it.
            context.key = key.random_like();
            context.key_flag = ACCEPTOR_SUBKEY;
            context.sequence_number = ACCEPTOR_SEQUENCE_NUMBER;
            context.mutual_response = Some(authenticator.response(&ticket.session_key, &context.key));
        }
        context
    }

    /// Takes the token that authenticates the broker, if the client asked for mutual authentication. It is sent before
    /// the offer of SASL security layers.
    pub fn take_mutual_response(&mut self) -> Option<Vec<u8>> {
        self.mutual_response.take()
    }

    /// Builds the token in which the broker offers its SASL security layers to the client.
    pub fn offer(&self) -> Vec<u8> {
        let flags = SENT_BY_ACCEPTOR | self.key_flag;
        wrap(
            &self.key,
            KeyUsage::AcceptorWrap,
            flags,
            self.sequence_number,
            &[NO_SECURITY_LAYER, 0, 0, 0],
        )
    }

    /// Verifies the client's response to the offer of SASL security layers, and returns the client's user name.
    pub fn finish(self, token: &[u8]) -> Result<String, KerberosError> {
        let payload = self.verify_wrap(token)?;
        // The three bytes after the layer are a buffer size, which has no meaning without a layer.
        // An authorization id may follow. Like Kafka, ignore it: kafka-python and aiokafka send the service's name there.
        if !matches!(payload[..], [NO_SECURITY_LAYER, _, _, _, ..]) {
            return Err(KerberosError::SecurityLayer);
        }
        Ok(self.user)
    }

    /// Verifies a GSS-API wrap token and returns its payload. The sequence number is not checked: a context receives
    /// only this one wrap token, and Go clients send a constant.
    fn verify_wrap(&self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        let malformed = || KerberosError::Malformed("security layer response");
        let (&(mut header), body) = token.split_first_chunk::<16>().ok_or_else(malformed)?;
        let checksum_len = self.key.checksum_len();
        let is_well_formed = matches!(header, [5, 4, _, 0xff, 0, ..])
            && header[2] & (SENT_BY_ACCEPTOR | SEALED | ACCEPTOR_SUBKEY) == self.key_flag
            && usize::from(header[5]) == checksum_len
            && (checksum_len..=MAX_WRAP_BYTES).contains(&body.len());
        if !is_well_formed {
            return Err(malformed());
        }
        let mut payload = body.to_vec();
        payload.rotate_left(usize::from(u16::from_be_bytes([header[6], header[7]])) % body.len());
        let checksum = payload.split_off(body.len() - checksum_len);
        header[4..8].fill(0);
        let expected = self.key.checksum(KeyUsage::InitiatorWrap, &[&payload, &header]);
        bool::from(expected.ct_eq(&checksum))
            .then_some(payload)
            .ok_or(KerberosError::Integrity("security layer response"))
    }
}

pub(super) fn wrap(
    key: &KerberosKey,
    usage: KeyUsage,
    flags: u8,
    sequence_number: u32,
    payload: &[u8],
) -> Vec<u8> {
    let mut header = [
        [5, 4, flags, 0xff, 0, 0, 0, 0],
        u64::from(sequence_number).to_be_bytes(),
    ]
    .concat();
    let checksum = key.checksum(usage, &[payload, &header]);
    header[5] = checksum.len() as u8;
    [&header, payload, &checksum].concat()
}
