//! The keytab file format (version 0x0502), as MIT Kerberos, Heimdal, Java and `ktpass` write it.

use std::collections::BTreeSet;

use super::crypto::{KerberosKey, encryption_type_name};
use super::{KerberosName, ServicePrincipal};

/// A parsed keytab file, which holds the long-term keys of Kerberos services.
#[derive(Clone, Debug)]
pub struct Keytab(Vec<KeytabEntry>);

#[derive(Clone, Debug)]
struct KeytabEntry {
    principal: KerberosName,
    version: u32,
    encryption_type: i64,
    /// The entry's key, or `None` if its encryption type is weak or unknown.
    key: Option<KerberosKey>,
}

/// Why a keytab cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKeytab {
    /// The file is not a keytab of the supported format.
    #[error("the file is not a keytab of format 0x0502; create one with kadmin's ktadd or with ktpass")]
    Format,
    /// An incomplete or malformed entry at this offset.
    #[error("the entry at byte {0} is damaged; export the keytab again")]
    Damaged(usize),
    /// The keytab has no entry for the configured service principal.
    #[error("the keytab has no key for {service}, only for [{found}]; correct the principal option")]
    NoPrincipal {
        /// The configured principal.
        service: String,
        /// The keytab's principals.
        found: String,
    },
    /// The service's entries all have weak or unsupported encryption types.
    #[error(
        "the keytab's keys for {service} have only weak or unsupported encryption types ({found}); export AES keys"
    )]
    WeakKeys {
        /// The configured principal.
        service: String,
        /// The encryption types of the service's entries.
        found: String,
    },
}

impl Keytab {
    /// Parses a keytab file.
    pub fn parse(file: &[u8]) -> Result<Self, InvalidKeytab> {
        let mut rest = file.strip_prefix(&[5, 2]).ok_or(InvalidKeytab::Format)?;
        let mut entries = Vec::new();
        while !rest.is_empty() {
            let damaged = InvalidKeytab::Damaged(file.len() - rest.len());
            let size = array(&mut rest)
                .map(i32::from_be_bytes)
                .ok_or_else(|| damaged.clone())?;
            if size == 0 {
                break;
            }
            let record = rest
                .split_off(..size.unsigned_abs() as usize)
                .ok_or_else(|| damaged.clone())?;
            // A negative size marks the space of a removed entry.
            if size > 0 {
                entries.push(KeytabEntry::parse(record).ok_or(damaged)?);
            }
        }
        Ok(Self(entries))
    }

    /// Checks that the keytab has at least one usable key for the service.
    pub fn check_serves(&self, service: &ServicePrincipal) -> Result<(), InvalidKeytab> {
        let own = || self.0.iter().filter(|entry| service.matches(&entry.principal));
        let list = |names: BTreeSet<String>| Vec::from_iter(names).join(", ");
        if own().any(|entry| entry.key.is_some()) {
            return Ok(());
        }
        let service = service.to_string();
        Err(if own().next().is_some() {
            let found = list(
                own()
                    .map(|entry| encryption_type_name(entry.encryption_type))
                    .collect(),
            );
            InvalidKeytab::WeakKeys { service, found }
        } else {
            let found = list(self.0.iter().map(|entry| entry.principal.to_string()).collect());
            InvalidKeytab::NoPrincipal { service, found }
        })
    }

    /// The keytab's keys that may have encrypted a ticket. An entry with key version 0 matches any key version, and
    /// old-format entries store only the low byte of the key version.
    pub(super) fn keys(
        &self,
        service: &KerberosName,
        encryption_type: i64,
        version: Option<u32>,
    ) -> Vec<&KerberosKey> {
        let fits = |entry: &&KeytabEntry| {
            (&entry.principal, entry.encryption_type) == (service, encryption_type)
                && version.is_none_or(|version| [0, version, version & 0xff].contains(&entry.version))
        };
        self.0
            .iter()
            .filter(fits)
            .filter_map(|entry| entry.key.as_ref())
            .collect()
    }

    /// The service's key of this type with the highest key version.
    pub(super) fn newest_key(&self, service: &KerberosName, encryption_type: i64) -> Option<&KerberosKey> {
        let fits =
            |entry: &&KeytabEntry| (&entry.principal, entry.encryption_type) == (service, encryption_type);
        self.0
            .iter()
            .filter(fits)
            .max_by_key(|entry| entry.version)?
            .key
            .as_ref()
    }
}

impl KeytabEntry {
    fn parse(mut record: &[u8]) -> Option<Self> {
        let rest = &mut record;
        let text = |rest: &mut &[u8]| Some(String::from_utf8_lossy(counted(rest)?).into_owned());
        let count = u16::from_be_bytes(array(rest)?);
        let realm = text(rest)?;
        let components = (0..count).map(|_| text(rest)).collect::<Option<_>>()?;
        // The name type and a timestamp precede the version.
        let [.., short_version] = array::<9>(rest)?;
        let encryption_type = i16::from_be_bytes(array(rest)?).into();
        let key = KerberosKey::new(encryption_type, counted(rest)?).ok();
        let version = array(rest)
            .map(u32::from_be_bytes)
            .filter(|&version| version != 0);
        Some(Self {
            principal: KerberosName { components, realm },
            version: version.unwrap_or_else(|| short_version.into()),
            encryption_type,
            key,
        })
    }
}

fn array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

fn counted<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u16::from_be_bytes(array(rest)?);
    rest.split_off(..usize::from(length))
}
