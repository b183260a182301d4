//! The files that `ottla init` writes for the administrator, for applications and for Prometheus.

use super::description::ClusterDescription;
use super::properties_text::{lines, with_values};
use super::{ADMINISTRATOR, CLIENT_PORT, CONTROLLER_PORT, INTERNAL_PORT, addresses};

const SERVERS: &str = "bootstrap.servers";
const TRUST_STORE: &str = "ssl.truststore.location";
const TEMPLATE_COMMENT: &str =
    "# Copy this file and ca.pem to the application. Fill in USER and PASSWORD, and the path of ca.pem.\n";

fn java(servers: String, trust_store: &str, user: &str, password: &str) -> String {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    lines(&[
        (SERVERS, servers),
        ("security.protocol", "SASL_SSL".to_owned()),
        ("ssl.truststore.type", "PEM".to_owned()),
        (TRUST_STORE, trust_store.to_owned()),
        ("sasl.mechanism", "SCRAM-SHA-512".to_owned()),
        (
            "sasl.jaas.config",
            format!("{module} required username=\"{user}\" password=\"{password}\";"),
        ),
    ])
}

/// The administrator's file. An `existing` one keeps its password, which the operator may have changed.
pub(super) fn administrator(
    cluster: &ClusterDescription,
    trust_store: &str,
    existing: Option<&[u8]>,
) -> Vec<u8> {
    let servers = addresses(cluster.hosts(), CLIENT_PORT).join(",");
    match existing {
        Some(text) => with_values(text, &[(SERVERS, servers), (TRUST_STORE, trust_store.to_owned())]),
        None => java(servers, trust_store, ADMINISTRATOR, &cluster.first_password).into_bytes(),
    }
}

/// Applications use the cluster's names if it has any, because those outlast a machine.
fn application_servers(cluster: &ClusterDescription) -> String {
    if cluster.names.is_empty() {
        addresses(cluster.hosts(), CLIENT_PORT).join(",")
    } else {
        addresses(&cluster.names, CLIENT_PORT).join(",")
    }
}

pub(super) fn java_template(cluster: &ClusterDescription) -> String {
    TEMPLATE_COMMENT.to_owned() + &java(application_servers(cluster), "ca.pem", "USER", "PASSWORD")
}

pub(super) fn librdkafka_template(cluster: &ClusterDescription) -> String {
    let settings = lines(&[
        (SERVERS, application_servers(cluster)),
        ("security.protocol", "SASL_SSL".to_owned()),
        ("ssl.ca.location", "ca.pem".to_owned()),
        ("sasl.mechanism", "SCRAM-SHA-512".to_owned()),
        ("sasl.username", "USER".to_owned()),
        ("sasl.password", "PASSWORD".to_owned()),
    ]);
    TEMPLATE_COMMENT.to_owned() + &settings
}

pub(super) fn prometheus(cluster: &ClusterDescription, job: &str) -> String {
    let brokers = addresses(cluster.hosts(), INTERNAL_PORT);
    let targets = [brokers, addresses(cluster.controller_hosts(), CONTROLLER_PORT)].concat();
    format!(
        "# Prometheus looks for the two files beside its configuration.\n\
         scrape_configs:\n  \
           - job_name: ottla-{job}\n    \
             scheme: https\n    \
             tls_config: {{ca_file: ca.pem, cert_file: prometheus.pem, key_file: prometheus.pem}}\n    \
             static_configs:\n      \
               - targets: {}\n",
        serde_json::Value::from(targets)
    )
}
