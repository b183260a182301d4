//! The Kerberos messages that an acceptor reads and writes (RFC 4120, section 5), and their GSS-API framing.

use ::der::Tag;

use super::crypto::{KerberosKey, KeyUsage};
use super::der::{self, DerFields};
use super::{KerberosError, KerberosName};

/// The object identifier of the Kerberos 5 mechanism, 1.2.840.113554.1.2.2.
const MECHANISM: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
/// The maximum size of a client's token: twice the largest token that Active Directory issues.
const MAX_TOKEN_BYTES: usize = 128 << 10;
/// The maximum number of components in a principal name. Together with the string length limit, it keeps the names in
/// log messages short.
const MAX_NAME_COMPONENTS: usize = 8;
const MAX_STRING_BYTES: usize = 512;
/// The type of the authenticator's checksum that carries GSS-API's flags (RFC 4121, section 4.1.1).
const GSS_CHECKSUM: i64 = 0x8003;

/// A ciphertext with the type and version of its key.
#[derive(Debug)]
pub(super) struct EncryptedData<'a> {
    pub(super) encryption_type: i64,
    pub(super) key_version: Option<u32>,
    pub(super) ciphertext: &'a [u8],
}

/// A client's first token (`KRB_AP_REQ`).
#[derive(Debug)]
pub struct ApRequest<'a> {
    pub(super) service: KerberosName,
    pub(super) ticket: EncryptedData<'a>,
    pub(super) authenticator: EncryptedData<'a>,
}

/// The decrypted part of a ticket (`EncTicketPart`). Times are seconds since the Unix epoch.
#[derive(Debug)]
pub struct TicketContents {
    pub(super) client: KerberosName,
    pub(super) session_key: KerberosKey,
    pub(super) start: i64,
    pub(super) end: i64,
    /// Whether this is a postdated ticket that the KDC has not validated yet.
    pub(super) is_invalid: bool,
    pub(super) has_unchecked_transit: bool,
}

/// A decrypted Kerberos authenticator, with which a client proves that it holds the ticket's session key.
#[derive(Debug)]
pub struct Authenticator<'a> {
    pub(super) client: KerberosName,
    /// The client's timestamp, in seconds since the Unix epoch.
    pub(super) time: i64,
    /// The timestamp exactly as the client encoded it. The broker's `KRB_AP_REP` response echoes it.
    time_text: &'a [u8],
    pub(super) microseconds: u32,
    pub(super) subkey: Option<KerberosKey>,
    pub(super) sequence_number: u32,
    pub(super) wants_mutual_authentication: bool,
}

impl<'a> ApRequest<'a> {
    /// Parses an initial context token.
    pub fn parse(token: &'a [u8]) -> Result<Self, KerberosError> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(KerberosError::Malformed("token: it is larger than 128 KiB"));
        }
        let mut body = der::content(token, der::application(0)).ok_or(KerberosError::OtherMechanism)?;
        if der::take(&mut body, Tag::ObjectIdentifier) != Some(MECHANISM) {
            return Err(KerberosError::OtherMechanism);
        }
        let read = || {
            let request = DerFields::of_application(body.strip_prefix(&[1, 0])?, 14)?;
            let ticket = DerFields::of_application(request.element(3)?, 1)?;
            let versions_and_type = (request.integer(0)?, ticket.integer(0)?, request.integer(1)?);
            (versions_and_type == (5, 5, 14)).then_some(Self {
                service: name(&ticket, 1, 2)?,
                ticket: encrypted_data(&ticket, 3)?,
                authenticator: encrypted_data(&request, 4)?,
            })
        };
        read().ok_or(KerberosError::Malformed("AP-REQ"))
    }
}

impl TicketContents {
    /// Parses the plaintext of a ticket.
    pub fn parse(plaintext: &[u8]) -> Result<Self, KerberosError> {
        let read = || {
            let fields = DerFields::of_application(plaintext, 3)?;
            let &[_unused_bits, first, second] = fields.content(0, Tag::BitString)?.first_chunk()?;
            let (is_invalid, is_transit_checked) = (first & 0x01 != 0, second & 0x08 != 0);
            let transited = fields.sequence(4)?.content(1, Tag::OctetString)?;
            let (client, end) = (name(&fields, 2, 3)?, fields.time(7)?);
            let start = fields.optional(6, DerFields::time)?.unwrap_or(fields.time(5)?);
            Some(key(&fields, 1)?.map(|session_key| Self {
                client,
                session_key,
                start,
                end,
                is_invalid,
                has_unchecked_transit: !transited.is_empty() && !is_transit_checked,
            }))
        };
        read().ok_or(KerberosError::Malformed("ticket"))?
    }
}

impl<'a> Authenticator<'a> {
    /// Parses the plaintext of an authenticator.
    pub fn parse(plaintext: &'a [u8]) -> Result<Self, KerberosError> {
        let read = || {
            let fields = DerFields::of_application(plaintext, 2)?;
            let checksum = fields.sequence(3)?;
            if (fields.integer(0)?, checksum.integer(0)?) != (5, GSS_CHECKSUM) {
                return None;
            }
            // The flags follow 16 bytes of channel bindings, which SASL/GSSAPI does not use.
            let gss = checksum
                .content(1, Tag::OctetString)?
                .strip_prefix(&[16, 0, 0, 0])?;
            let flags = u32::from_le_bytes(*gss.get(16..)?.first_chunk()?);
            let authenticator = Self {
                client: name(&fields, 1, 2)?,
                time: fields.time(5)?,
                time_text: fields.content(5, Tag::GeneralizedTime)?,
                microseconds: u32::try_from(fields.integer(4)?)
                    .ok()
                    .filter(|&part| part < 1_000_000)?,
                subkey: None,
                // Some clients encode large numbers as negative ones.
                sequence_number: fields.optional(7, DerFields::integer)?.unwrap_or(0) as u32,
                wants_mutual_authentication: flags & 2 != 0,
            };
            let subkey = fields.optional(6, key)?.transpose();
            Some(subkey.map(|subkey| Self {
                subkey,
                ..authenticator
            }))
        };
        read().ok_or(KerberosError::Malformed("authenticator"))?
    }

    /// The token that proves the service's identity to the client (`KRB_AP_REP`).
    pub(super) fn response(&self, session_key: &KerberosKey, subkey: &KerberosKey) -> Vec<u8> {
        let contents = der::sequence(&[
            (0, der::element(Tag::GeneralizedTime, self.time_text)),
            (1, der::integer(self.microseconds)),
            (2, typed_bytes(subkey.encryption_type(), 1, subkey.expose())),
            (3, der::integer(ACCEPTOR_SEQUENCE_NUMBER)),
        ]);
        let contents = der::element(der::application(27), &contents);
        let ciphertext = session_key.encrypt(KeyUsage::ApResponse, &contents);
        let response = der::sequence(&[
            (0, der::integer(5)),
            (1, der::integer(15)),
            (2, typed_bytes(session_key.encryption_type(), 2, &ciphertext)),
        ]);
        context_token([2, 0], &der::element(der::application(15), &response))
    }
}

/// The initial sequence number in the broker's `KRB_AP_REP` response. It need not be random, because the response's
/// subkey is random.
pub(super) const ACCEPTOR_SEQUENCE_NUMBER: u32 = 1;

/// Frames a message as a GSS-API context token.
pub(super) fn context_token(id: [u8; 2], message: &[u8]) -> Vec<u8> {
    let mechanism = der::element(Tag::ObjectIdentifier, MECHANISM);
    der::element(der::application(0), &[&mechanism[..], &id, message].concat())
}

/// Encodes a DER SEQUENCE with a type number in field 0 and bytes in another field. Kerberos keys, checksums and
/// ciphertexts all have this structure.
pub(super) fn typed_bytes(kind: u32, field: u8, bytes: &[u8]) -> Vec<u8> {
    der::sequence(&[
        (0, der::integer(kind)),
        (field, der::element(Tag::OctetString, bytes)),
    ])
}

fn encrypted_data<'a>(fields: &DerFields<'a>, number: usize) -> Option<EncryptedData<'a>> {
    let data = fields.sequence(number)?;
    Some(EncryptedData {
        encryption_type: data.integer(0)?,
        key_version: data
            .optional(1, DerFields::integer)?
            .map(|version| version as u32),
        ciphertext: data.content(2, Tag::OctetString)?,
    })
}

fn key(fields: &DerFields<'_>, number: usize) -> Option<Result<KerberosKey, KerberosError>> {
    let key = fields.sequence(number)?;
    Some(KerberosKey::new(
        key.integer(0)?,
        key.content(1, Tag::OctetString)?,
    ))
}

fn name(fields: &DerFields<'_>, realm: usize, name: usize) -> Option<KerberosName> {
    let text = |bytes: &[u8]| {
        let text = str::from_utf8(bytes).ok()?;
        (text.len() <= MAX_STRING_BYTES && !text.contains(char::is_control)).then(|| text.to_owned())
    };
    let mut rest = fields.sequence(name)?.content(1, Tag::Sequence)?;
    let mut components = Vec::new();
    while !rest.is_empty() && components.len() < MAX_NAME_COMPONENTS {
        components.push(text(der::take(&mut rest, Tag::GeneralString)?)?);
    }
    let realm = text(fields.content(realm, Tag::GeneralString)?)?;
    rest.is_empty().then_some(KerberosName { components, realm })
}
