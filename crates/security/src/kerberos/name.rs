//! Kerberos principal names.

use std::fmt;

/// A Kerberos principal, such as `kafka/broker-1.example@EXAMPLE.COM`. Names are case-sensitive.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KerberosName {
    /// The parts between the slashes.
    pub components: Vec<String>,
    /// The part after the `@`.
    pub realm: String,
}

impl KerberosName {
    /// Parses `name[/instance][@REALM]`. Returns `None` if a part is empty, or if there is no realm at all.
    pub fn parse(text: &str, default_realm: Option<&str>) -> Option<Self> {
        let (name, realm) = text.split_once('@').or_else(|| Some((text, default_realm?)))?;
        let components: Vec<String> = name.split('/').map(str::to_owned).collect();
        let realm = realm.to_owned();
        (!realm.is_empty() && !components.iter().any(String::is_empty)).then_some(Self { components, realm })
    }
}

impl fmt::Display for KerberosName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.components.join("/"), self.realm)
    }
}
