//! Translates the security properties of Kafka's tools into librdkafka settings.

use std::{collections::HashMap, path::Path};

use anyhow::{Context, bail};
use rdkafka::ClientConfig;
use security::{Secret, jaas::LoginModule};

use super::token;

/// Java client keys that librdkafka supports under another name, with the same values.
const RENAMED: [(&str, &str); 7] = [
    ("ssl.truststore.location", "ssl.ca.location"),
    ("ssl.truststore.certificates", "ssl.ca.pem"),
    ("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
    ("ssl.keystore.key", "ssl.key.pem"),
    ("ssl.key.password", "ssl.key.password"),
    ("security.protocol", "security.protocol"),
    ("sasl.mechanism", "sasl.mechanism"),
];

/// Applies the file's security settings to `config`. Other keys are ignored, so a file for Kafka's tools works
/// unchanged.
pub(super) fn secure(config: &mut ClientConfig, file: &Path) -> anyhow::Result<()> {
    let properties = crate::client_file::read_client_properties(file)?;
    let translated = translate(&properties).with_context(|| format!("{} does not fit", file.display()))?;
    for (key, value) in translated {
        config.set(key, value);
    }
    Ok(())
}

fn translate(properties: &HashMap<String, String>) -> anyhow::Result<Vec<(&'static str, String)>> {
    let of = |key: &str| properties.get(key).map(|value| value.trim().to_owned());
    let mut translated: Vec<_> = RENAMED
        .into_iter()
        .filter_map(|(java, ours)| Some((ours, of(java)?)))
        .collect();
    // One file has the key and its certificates.
    if let Some(file) = of("ssl.keystore.location") {
        translated.extend([
            ("ssl.certificate.location", file.clone()),
            ("ssl.key.location", file),
        ]);
    }
    for store in ["ssl.keystore.type", "ssl.truststore.type"] {
        if let Some(kind) = of(store).filter(|kind| !kind.eq_ignore_ascii_case("PEM")) {
            bail!("{store}={kind}: only PEM stores can be read");
        }
    }
    if let Some(text) = of("sasl.jaas.config") {
        let module = LoginModule::parse(&text).context("sasl.jaas.config")?;
        for (option, key) in [("username", "sasl.username"), ("password", "sasl.password")] {
            if let Some(value) = module.option(option).map(Secret::expose) {
                translated.push((key, value.to_owned()));
            }
        }
    }
    if let Some(url) = of("sasl.oauthbearer.token.endpoint.url") {
        let file = url.strip_prefix("file:");
        let file =
            file.context("sasl.oauthbearer.token.endpoint.url must name a file with a token: file:/…")?;
        translated.push((token::FILE_PROPERTY, file.to_owned()));
    }
    Ok(translated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_s_properties_become_librdkafka_s() {
        let jaas =
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";"#;
        let properties = [
            ("security.protocol", "SASL_SSL"),
            ("ssl.truststore.location", "/ca.pem"),
            ("ssl.keystore.location", "/me.pem"),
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
            ("ssl.ca.location", "/ca.pem"),
            ("ssl.certificate.location", "/me.pem"),
            ("ssl.key.location", "/me.pem"),
        ];
        let translated: Vec<_> = translated
            .iter()
            .map(|(key, value)| (*key, value.as_str()))
            .collect();
        assert_eq!(translated, expected);
        let store = HashMap::from([("ssl.truststore.type".to_owned(), "JKS".to_owned())]);
        translate(&store).expect_err("a Java key store");
    }
}
