//! Translates the security properties of Kafka's tools into librdkafka settings.

use std::{collections::HashMap, ffi::CStr, path::Path};

use anyhow::Context;
use properties::client_file::tls_settings;
use security::tls::{ClientTlsSettings, KeyStore, TrustStore};
use security::{Secret, SecurityProtocol, jaas::LoginModule};
use transport::{CertificateProblem, TlsError, key_store_as_pem, trust_store_as_pem};

use super::token;
use crate::admin::StoredLogin;

type LibrdkafkaSettings = Vec<(&'static str, String)>;

/// Translates Kafka's client security properties to their librdkafka equivalents. Other keys are ignored, so a file for
/// Kafka's tools works unchanged.
pub(super) fn translate(properties: &HashMap<String, String>) -> anyhow::Result<LibrdkafkaSettings> {
    let of = |key: &str| properties.get(key).filter(|value| !value.is_empty()).cloned();
    let mut translated: Vec<_> = ["security.protocol", "sasl.mechanism"]
        .into_iter()
        .filter_map(|key| Some((key, of(key)?)))
        .collect();
    // Without the key, `-X security.protocol` may still enable TLS.
    let protocol = of("security.protocol").and_then(|name| SecurityProtocol::from_name(&name));
    if protocol.is_none_or(SecurityProtocol::has_tls) {
        translated.extend(tls(&tls_settings(properties))?);
    }
    if let Some(text) = of("sasl.jaas.config") {
        let module = LoginModule::parse(&text).context("sasl.jaas.config")?;
        for (option, key) in [("username", "sasl.username"), ("password", "sasl.password")] {
            if let Some(value) = module.option(option).map(Secret::expose) {
                translated.push((key, value.to_owned()));
            }
        }
    }
    if let Some(login) = StoredLogin::of(properties) {
        translated.push((token::FILE_PROPERTY, login.property_value()));
    } else if let Some(url) = of("sasl.oauthbearer.token.endpoint.url") {
        let file = url.strip_prefix("file:");
        let file = file.context(
            "sasl.oauthbearer.token.endpoint.url must name a file that contains an OAuth token: file:/…",
        )?;
        translated.push((token::FILE_PROPERTY, file.to_owned()));
    }
    Ok(translated)
}

/// The system's CA certificates as PEM, if `protocol` uses TLS, and neither the properties nor OpenSSL's variables name others.
/// OpenSSL itself looks only in the directory that it was built with, which a container or another distribution may lack.
pub(super) fn system_certificates(protocol: &str, properties: &HashMap<String, String>) -> Option<String> {
    let protocol = SecurityProtocol::from_name(protocol)?;
    let settings = tls_settings(properties);
    let is_overridden = ["SSL_CERT_FILE", "SSL_CERT_DIR"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    if !protocol.has_tls() || settings.trust != TrustStore::System || is_overridden {
        return None;
    }
    trust_store_as_pem(&settings.trust, &settings.passwords).ok()
}

/// Whether the certificate file or directory that OpenSSL was built with exists.
#[expect(unsafe_code, reason = "no dependency wraps X509_get_default_cert_file")]
pub(super) fn openssl_has_certificates() -> bool {
    // SAFETY: both functions return strings that end with a zero byte and are never freed.
    let paths = unsafe {
        [
            CStr::from_ptr(openssl_sys::X509_get_default_cert_file()),
            CStr::from_ptr(openssl_sys::X509_get_default_cert_dir()),
        ]
    };
    paths
        .iter()
        .any(|path| path.to_str().is_ok_and(|path| Path::new(path).exists()))
}

/// Translates the TLS settings for librdkafka. It cannot read JKS or legacy PKCS12, so the key and trust stores are
/// passed in memory as PEM.
fn tls(settings: &ClientTlsSettings) -> Result<LibrdkafkaSettings, TlsError> {
    let mut translated = Vec::new();
    match &settings.trust {
        TrustStore::System => {}
        TrustStore::File(path) if path.is_dir() => {
            translated.push(("ssl.ca.location", path.display().to_string()));
        }
        store => translated.push(("ssl.ca.pem", trust_store_as_pem(store, &settings.passwords)?)),
    }
    if let Some(store) = &settings.keys {
        let (key, chain) = match (key_store_as_pem(store, &settings.passwords), store) {
            (Ok((key, chain)), _) => (
                ("ssl.key.pem", key.expose().to_owned()),
                ("ssl.certificate.pem", chain),
            ),
            // OpenSSL supports more key types than rustls, such as P-521.
            (
                Err(TlsError::Invalid {
                    problem: CertificateProblem::UnsupportedKey,
                    ..
                }),
                KeyStore::File(path),
            ) => {
                let path = path.display().to_string();
                (
                    ("ssl.key.location", path.clone()),
                    ("ssl.certificate.location", path),
                )
            }
            (Err(error), _) => return Err(error),
        };
        translated.extend([key, chain]);
    }
    translated.extend(
        settings
            .passwords
            .key
            .iter()
            .map(|password| ("ssl.key.password", password.expose().to_owned())),
    );
    if !settings.verify_host_name {
        translated.push(("ssl.endpoint.identification.algorithm", "none".to_owned()));
    }
    Ok(translated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_properties_are_translated_for_librdkafka() {
        let jaas =
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";"#;
        let properties = [
            ("security.protocol", "SASL_SSL"),
            ("ssl.truststore.location", "/"),
            ("ssl.endpoint.identification.algorithm", ""),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", jaas),
            ("group.id", "passed over"),
        ];
        let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut translated = translate(&properties.into()).expect("it fits");
        translated.sort();
        let expected = [
            ("sasl.mechanism", "PLAIN"),
            ("sasl.password", "b"),
            ("sasl.username", "a"),
            ("security.protocol", "SASL_SSL"),
            ("ssl.ca.location", "/"),
            ("ssl.endpoint.identification.algorithm", "none"),
        ];
        let translated: Vec<_> = translated
            .iter()
            .map(|(key, value)| (*key, value.as_str()))
            .collect();
        assert_eq!(translated, expected);
        let store = HashMap::from([("ssl.truststore.location".to_owned(), "/absent.jks".to_owned())]);
        translate(&store).expect_err("a missing store");
    }
}
