//! Host name verification by the rules of Java's `HostnameChecker` (RFC 2818).
//!
//! An IP address must be among the alternative names. A DNS name is compared with the alternative DNS names or, if there are
//! none, with the most specific common name.

use rustls::CertificateError;
use rustls::pki_types::ServerName;
use x509_parser::extensions::GeneralName;

use crate::certificate::address;
use crate::validation::parse;

/// Whether the certificate is valid for `host`. `use_common_name` enables the fallback to the common name.
pub(crate) fn verify(
    der: &[u8],
    host: &ServerName<'_>,
    use_common_name: bool,
) -> Result<(), CertificateError> {
    let certificate = parse(der).ok_or(CertificateError::BadEncoding)?;
    let extension = certificate
        .subject_alternative_name()
        .map_err(|_| CertificateError::BadEncoding)?;
    let (mut names, mut addresses, mut has_dns_name) = (Vec::new(), Vec::new(), false);
    for name in extension.iter().flat_map(|names| &names.value.general_names) {
        match name {
            GeneralName::DNSName(name) => names.push(*name),
            GeneralName::IPAddress(bytes) => addresses.extend(address(bytes)),
            GeneralName::Invalid(..) => has_dns_name = true,
            _ => {}
        }
    }
    if names.is_empty() && !has_dns_name && use_common_name {
        let common_name = certificate.subject().iter_common_name().last();
        names.extend(common_name.and_then(|name| name.as_str().ok()));
    }
    let is_valid = match host {
        ServerName::DnsName(host) => names.iter().any(|name| matches(name, host.as_ref())),
        ServerName::IpAddress(host) => addresses.contains(&(*host).into()),
        _ => false,
    };
    if is_valid {
        return Ok(());
    }
    // In webpki's notation, which `TlsFailure` reads.
    let names = names.iter().map(|name| format!("DnsName({name:?})"));
    let addresses = addresses.iter().map(|address| format!("IpAddress({address})"));
    Err(CertificateError::NotValidForNameContext {
        expected: host.to_owned(),
        presented: names.chain(addresses).collect(),
    })
}

/// Whether a certificate's DNS name matches the host. A wildcard matches only the leftmost label, and must be followed
/// by at least two more labels.
fn matches(pattern: &str, host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    match pattern.strip_prefix("*.") {
        Some(domain) => {
            let rest = host.split_once('.').map(|(_, rest)| rest);
            domain.contains('.') && rest.is_some_and(|rest| rest.eq_ignore_ascii_case(domain))
        }
        None => pattern.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_covers_exactly_one_label() {
        for (pattern, host, expected) in [
            ("Broker", "broker", true),
            ("broker", "broker.example.com", false),
            ("*.example.com", "b1.EXAMPLE.com.", true),
            ("*.example.com", "a.b1.example.com", false),
            ("*.example.com", "example.com", false),
            ("*.com", "example.com", false),
            ("*", "broker", false),
        ] {
            assert_eq!(matches(pattern, host), expected, "{pattern} for {host}");
        }
    }
}
