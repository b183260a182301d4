//! librdkafka's spelling of client properties, which kcat and Confluent's clients for Python, Go and .NET use.

use security::Secret;
use security::jaas::LoginModule;

use crate::client_file::{ClientProperties, value};

/// librdkafka's keys, each with the Java client's key that takes the same value.
const SYNONYMS: [(&str, &str); 5] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
];

/// Prepares a line for the parser of Java's format. librdkafka has no escapes, so a backslash is part of its credentials.
pub(crate) fn escape_credentials(line: &str) -> String {
    match line.split_once('=').map(|(key, _)| key.trim()) {
        Some("sasl.username" | "sasl.password") => line.replace('\\', r"\\"),
        _ => line.to_owned(),
    }
}

/// Adds the Java client's keys for those of librdkafka. Java's key takes precedence if both are set. The locations of PEM
/// files are read by [`tls_settings`](crate::client_file::tls_settings), because Java has no keys for separate files.
pub fn add_java_keys(properties: &mut ClientProperties) {
    let synonyms = SYNONYMS.map(|(own, java)| (java, value(properties, own).map(str::to_owned)));
    for (key, found) in synonyms
        .into_iter()
        .chain([("sasl.jaas.config", login(properties))])
    {
        if let Some(found) = found.filter(|_| value(properties, key).is_none()) {
            properties.insert(key.to_owned(), found);
        }
    }
    if let Some(algorithm) = properties.get_mut("ssl.endpoint.identification.algorithm")
        && algorithm.eq_ignore_ascii_case("none")
    {
        algorithm.clear();
    }
}

fn login(properties: &ClientProperties) -> Option<String> {
    let option = |name: &str| {
        Some((
            name.to_owned(),
            Secret::new(value(properties, &format!("sasl.{name}"))?),
        ))
    };
    let module = LoginModule {
        // Ottla's clients choose the mechanism by `sasl.mechanism` alone.
        class: "PlainLoginModule".to_owned(),
        options: [option("username")?, option("password")?].into(),
    };
    Some(module.to_config().expose().to_owned())
}
