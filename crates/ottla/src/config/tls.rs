//! A listener's TLS settings (`ssl.*`), as Kafka writes them.

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use metadata::configs::{list_items, node_keys};
use security::{
    PrincipalMapping, Secret,
    tls::{
        CertificateRenewalPolicy, ClientAuth, KeyStore, StorePasswords, TlsSettings, TlsVersion, TrustStore,
    },
};

use transport::cipher_suite_names;

use super::{Properties, reader::ConfigReader};

const PROTOCOLS: &str = node_keys::SSL_ENABLED_PROTOCOLS.name;
const CIPHER_SUITES: &str = node_keys::SSL_CIPHER_SUITES.name;
/// The obsolete SSL and TLS protocol names that Java accepts and Ottla does not support.
const OBSOLETE_PROTOCOLS: [&str; 5] = ["SSLv2Hello", "SSLv2", "SSLv3", "TLSv1", "TLSv1.1"];

/// Reads the TLS settings of the listener that `reader` is for.
pub(super) fn tls(reader: &ConfigReader<'_>, client_auth: ClientAuth) -> anyhow::Result<TlsSettings> {
    let trust = trust_store(reader)?;
    ensure!(
        client_auth == ClientAuth::None || trust.is_some(),
        "{}={} needs the CAs that clients' certificates come from: set ssl.truststore.location",
        reader.called(node_keys::SSL_CLIENT_AUTH.name),
        reader.or_default(node_keys::SSL_CLIENT_AUTH.name)?
    );
    let versions = versions(reader)?;
    Ok(TlsSettings {
        keys: key_store(reader)?,
        trust,
        client_auth,
        passwords: StorePasswords {
            key_store: reader.secret(node_keys::SSL_KEYSTORE_PASSWORD.name).cloned(),
            key: reader.secret(node_keys::SSL_KEY_PASSWORD.name).cloned(),
            trust_store: reader.secret(node_keys::SSL_TRUSTSTORE_PASSWORD.name).cloned(),
        },
        verify_host_name: !reader.is_blank(node_keys::SSL_ENDPOINT_IDENTIFICATION_ALGORITHM.name),
        cipher_suites: cipher_suites(reader, &versions)?,
        versions,
        principal_rules: principal_rules(reader)?,
        renewal: CertificateRenewalPolicy {
            may_change_name: reader.flag(node_keys::SSL_ALLOW_DN_CHANGES)?,
            may_drop_names: reader.flag(node_keys::SSL_ALLOW_SAN_CHANGES)?,
        },
    })
}

/// `ssl.client.auth`.
pub(super) fn client_auth(reader: &ConfigReader<'_>) -> anyhow::Result<ClientAuth> {
    Ok(match reader.or_default(node_keys::SSL_CLIENT_AUTH.name)?.trim() {
        "required" => ClientAuth::Required,
        "requested" => ClientAuth::Requested,
        _ => ClientAuth::None,
    })
}

fn principal_rules(reader: &ConfigReader<'_>) -> anyhow::Result<String> {
    let key = node_keys::SSL_PRINCIPAL_MAPPING_RULES.name;
    let rules = reader.or_default(key)?;
    PrincipalMapping::parse(&rules).with_context(|| reader.called(key))?;
    Ok(rules)
}

fn versions(reader: &ConfigReader<'_>) -> anyhow::Result<Vec<TlsVersion>> {
    let (key, names) = (reader.called(PROTOCOLS), reader.list_or_default(PROTOCOLS)?);
    let mut versions = Vec::new();
    for name in names
        .iter()
        .filter(|name| !OBSOLETE_PROTOCOLS.contains(&name.as_str()))
    {
        let known = TlsVersion::ALL.into_iter().find(|version| version.name() == name);
        versions.push(
            known.with_context(|| format!("{key}: {name} is not a TLS version; use TLSv1.2 or TLSv1.3"))?,
        );
    }
    ensure!(
        !versions.is_empty(),
        "{key}={} has only obsolete versions: add TLSv1.2 or TLSv1.3",
        names.join(",")
    );
    Ok(versions)
}

/// The configured cipher suites that Ottla supports. The list is empty only if none are configured.
fn cipher_suites(reader: &ConfigReader<'_>, versions: &[TlsVersion]) -> anyhow::Result<Vec<String>> {
    let supported: Vec<String> = versions.iter().copied().flat_map(cipher_suite_names).collect();
    let (usable, others): (Vec<_>, Vec<_>) = reader
        .list(CIPHER_SUITES)
        .into_iter()
        .partition(|name| supported.contains(name));
    ensure!(
        others.is_empty() || !usable.is_empty(),
        "{}={} has no supported suite for the enabled TLS versions: add one of {}",
        reader.called(CIPHER_SUITES),
        others.join(","),
        supported.join(", ")
    );
    Ok(usable)
}

/// Returns one warning for each configured list of TLS protocols or cipher suites that has unsupported entries, which
/// are skipped.
pub(super) fn warnings(properties: &Properties) -> Vec<String> {
    let suites: Vec<String> = TlsVersion::ALL.into_iter().flat_map(cipher_suite_names).collect();
    let warning = |(key, value): (&String, &String)| {
        let mut skipped = list_items(value);
        skipped.retain(|name| {
            (key.ends_with(PROTOCOLS) && OBSOLETE_PROTOCOLS.contains(name))
                || (key.ends_with(CIPHER_SUITES) && !suites.iter().any(|suite| suite == name))
        });
        (!skipped.is_empty()).then(|| {
            format!(
                "{key}: skipping obsolete or unsupported entries: {}",
                skipped.join(", ")
            )
        })
    };
    properties.values.iter().filter_map(warning).collect()
}

fn key_store(reader: &ConfigReader<'_>) -> anyhow::Result<KeyStore> {
    let inline = (
        reader.secret(node_keys::SSL_KEYSTORE_KEY.name),
        reader.secret(node_keys::SSL_KEYSTORE_CERTIFICATE_CHAIN.name),
    );
    let location = reader
        .text(node_keys::SSL_KEYSTORE_LOCATION.name)
        .map(PathBuf::from);
    check_type(reader, node_keys::SSL_KEYSTORE_TYPE.name)?;
    match (location, inline) {
        (Some(file), (None, None)) => Ok(KeyStore::File(file)),
        (None, (Some(key), Some(chain))) => {
            let files = [
                node_keys::SSL_KEYSTORE_KEY.name,
                node_keys::SSL_KEYSTORE_CERTIFICATE_CHAIN.name,
            ];
            Ok(match files.map(|name| reader.file_of_secret(name)) {
                [Some(key), Some(chain)] => KeyStore::SeparateFiles { key, chain },
                _ => KeyStore::Inline {
                    key: key.clone(),
                    chain: chain.clone(),
                },
            })
        }
        (Some(_), _) => bail!("set either ssl.keystore.location or ssl.keystore.key, not both"),
        (None, _) => bail!(
            "TLS needs a private key and its certificate: set ssl.keystore.location to a JKS, PKCS12 or PEM file, \
             or ssl.keystore.key and ssl.keystore.certificate.chain"
        ),
    }
}

fn trust_store(reader: &ConfigReader<'_>) -> anyhow::Result<Option<TrustStore>> {
    let location = reader
        .text(node_keys::SSL_TRUSTSTORE_LOCATION.name)
        .map(PathBuf::from);
    let inline: Option<&Secret> = reader.secret(node_keys::SSL_TRUSTSTORE_CERTIFICATES.name);
    if location.is_none() && inline.is_none() {
        return Ok(None);
    }
    check_type(reader, node_keys::SSL_TRUSTSTORE_TYPE.name)?;
    match (location, inline) {
        (Some(_), Some(_)) => {
            bail!("set either ssl.truststore.location or ssl.truststore.certificates, not both")
        }
        (Some(file), None) => Ok(Some(TrustStore::File(file))),
        (None, inline) => Ok(inline.map(|text| {
            // Only inline text may have spaces in place of its line breaks.
            let has_lines = text
                .expose()
                .lines()
                .any(|line| line == "-----END CERTIFICATE-----");
            let file = reader
                .file_of_secret(node_keys::SSL_TRUSTSTORE_CERTIFICATES.name)
                .filter(|_| has_lines);
            file.map_or_else(|| TrustStore::Inline(text.clone()), TrustStore::File)
        })),
    }
}

/// Checks that a key store or trust store type is one of the file-based types. The actual format is detected from the
/// file's content.
fn check_type(reader: &ConfigReader<'_>, key: &str) -> anyhow::Result<()> {
    let given = reader.or_default(key)?;
    ensure!(
        ["JKS", "JCEKS", "PKCS12", "PEM"]
            .iter()
            .any(|known| known.eq_ignore_ascii_case(given.trim())),
        "{}={given} is not supported: use a JKS, PKCS12 or PEM store",
        reader.called(key)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::reader::tests::properties;

    fn read(settings: &[(&str, &str)]) -> anyhow::Result<TlsSettings> {
        let properties = properties(settings);
        let reader = ConfigReader::new(&properties);
        tls(&reader, client_auth(&reader)?)
    }

    #[test]
    fn pem_is_read_from_files_or_inline() {
        let pem = ("ssl.keystore.type", "PEM");
        let file = read(&[pem, ("ssl.keystore.location", "/k.pem")]).expect("valid");
        assert_eq!(file.keys, KeyStore::File("/k.pem".into()));
        assert_eq!(file.versions, TlsVersion::ALL);
        let inline = [
            pem,
            ("ssl.keystore.key", "K"),
            ("ssl.keystore.certificate.chain", "C"),
        ];
        assert!(matches!(
            read(&inline).expect("valid").keys,
            KeyStore::Inline { .. }
        ));
        let both = [&inline[..], &[("ssl.keystore.location", "/k.pem")]].concat();
        assert!(read(&both).expect_err("both").to_string().contains("not both"));
    }

    #[test]
    fn separate_files_from_a_provider_are_renewed_once_they_match() {
        let folder = tempfile::tempdir().expect("a folder");
        let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).expect("written");
        let placeholder = |name: &str| format!("${{dir:{}:{name}}}", folder.path().display());
        let valid = std::time::Duration::from_hours(24);
        let authority = transport::CertificateAuthority::create("CA", valid).expect("a CA");
        let issue = |hosts: &[&str]| {
            let subject = transport::CertificateSubject {
                name: "broker".to_owned(),
                hosts: hosts.iter().map(ToString::to_string).collect(),
                node: None,
            };
            write(
                "both",
                authority
                    .issue(&subject, valid)
                    .expect("issued")
                    .key_store()
                    .expose(),
            );
            let store = KeyStore::File(folder.path().join("both"));
            transport::key_store_as_pem(&store, &StorePasswords::default()).expect("PEM")
        };
        let (key, chain) = issue(&["one"]);
        write("tls.key", key.expose());
        write("tls.crt", &chain);
        write("ca.crt", authority.certificate());
        let settings = read(&[
            ("config.providers", "dir"),
            (
                "config.providers.dir.class",
                "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
            ),
            ("ssl.keystore.key", &placeholder("tls.key")),
            ("ssl.keystore.certificate.chain", &placeholder("tls.crt")),
            ("ssl.truststore.certificates", &placeholder("ca.crt")),
        ])
        .expect("valid");
        assert_eq!(
            settings.trust,
            Some(TrustStore::File(folder.path().join("ca.crt")))
        );
        let server = transport::ServerTls::new(settings).expect("loaded");

        let (key, chain) = issue(&["one", "two"]);
        for (name, text, hosts) in [("tls.crt", chain.as_str(), 1), ("tls.key", key.expose(), 2)] {
            write(name, text);
            let _ = server.renew();
            assert_eq!(server.certificate().alternative_names.len(), hosts, "{name}");
        }
    }

    #[test]
    fn obsolete_entries_are_skipped_with_a_warning() {
        let secure = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        let suites = format!("TLS_RSA_WITH_AES_128_CBC_SHA,{secure}");
        let settings = [
            ("ssl.keystore.location", "/k.jks"),
            (PROTOCOLS, "TLSv1.2,TLSv1.1,TLSv1"),
            (CIPHER_SUITES, &suites),
        ];
        let tls = read(&settings).expect("valid");
        assert_eq!(
            (tls.versions, tls.cipher_suites),
            (vec![TlsVersion::V1_2], vec![secure.to_owned()])
        );
        let warnings = warnings(&properties(&settings));
        assert!(
            matches!(&warnings[..], [suites, protocols] if suites.ends_with("_CBC_SHA") && protocols.ends_with(": TLSv1.1, TLSv1")),
            "{warnings:?}"
        );
    }

    #[test]
    fn the_most_specific_identification_algorithm_applies_even_if_empty() {
        let (node, own) = (
            "ssl.endpoint.identification.algorithm",
            "listener.name.in.ssl.endpoint.identification.algorithm",
        );
        for (settings, expected) in [
            (vec![], true),
            (vec![(node, " ")], false),
            (vec![(node, ""), (own, "HTTPS")], true),
            (vec![(node, "https"), (own, "")], false),
        ] {
            let properties = properties(&[&settings[..], &[("ssl.keystore.location", "/k.jks")]].concat());
            let tls = tls(
                &ConfigReader::new(&properties).of_listener("IN"),
                ClientAuth::None,
            )
            .expect("valid");
            assert_eq!(tls.verify_host_name, expected, "{settings:?}");
        }
    }

    #[test]
    fn invalid_tls_settings_are_rejected_with_advice() {
        let pem = ("ssl.keystore.type", "PEM");
        let file = ("ssl.keystore.location", "/store.jks");
        for (settings, needle) in [
            (vec![pem], "ssl.keystore.location"),
            (
                vec![
                    file,
                    ("ssl.keystore.type", "PKCS11"),
                    ("ssl.keystore.password", "MARKER"),
                ],
                "PKCS11",
            ),
            (vec![file, (PROTOCOLS, "TLSv1.2,TLS1.3")], "TLS1.3 is not"),
            (
                vec![file, (CIPHER_SUITES, "SSL_RSA_WITH_RC4_128_MD5")],
                "add one of TLS_",
            ),
            (
                vec![
                    file,
                    (PROTOCOLS, "TLSv1.2"),
                    (CIPHER_SUITES, "TLS_AES_128_GCM_SHA256"),
                ],
                "no supported suite",
            ),
            (
                vec![pem, file, ("ssl.client.auth", "required")],
                "ssl.truststore.location",
            ),
            (vec![pem, file, ("ssl.enabled.protocols", "TLSv1.1")], "TLSv1.1"),
        ] {
            let error = format!("{:#}", read(&settings).expect_err(needle));
            assert!(error.contains(needle) && !error.contains("MARKER"), "{error}");
        }
    }
}
