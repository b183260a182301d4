//! Translates Strimzi's KafkaTopic and KafkaUser resources. Passwords come from the Secrets among the same files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use security::Secret;
use security::scram::ScramMechanism;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_saphyr::Spanned;

use super::desired::DesiredState;
use super::document::{
    AclEntry, Document, FileDocument, QuotaEntry, TopicEntry, allow, any_host, pattern_type, position,
    topic_name,
};
use super::kinds::{DocumentKind, KubernetesKind};
use super::values::{self, ConfigValue};

#[derive(Default, Deserialize)]
pub(super) struct ObjectMetadata {
    name: Option<String>,
    labels: Option<BTreeMap<String, String>>,
    annotations: Option<BTreeMap<String, String>>,
}

/// The `spec` of a KafkaTopic or a KafkaUser.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct ResourceSpec {
    #[serde(default, deserialize_with = "topic_name")]
    topic_name: Option<String>,
    #[serde(default, deserialize_with = "values::partitions")]
    partitions: Option<i32>,
    #[serde(default, deserialize_with = "values::replicas")]
    replicas: Option<i32>,
    pub(super) config: Option<BTreeMap<String, Spanned<ConfigValue>>>,

    authentication: Option<Authentication>,
    authorization: Option<Authorization>,
    quotas: Option<BTreeMap<UserQuota, String>>,
    /// Describes only the Secret that Strimzi would write.
    #[serde(rename = "template")]
    _template: Option<IgnoredAny>,
}

/// Its other keys, such as `validityDays`, describe the certificate that Strimzi would issue.
#[derive(Deserialize)]
struct Authentication {
    r#type: String,
    password: Option<Password>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Password {
    value_from: PasswordSource,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PasswordSource {
    secret_key_ref: SecretKey,
}

#[derive(Deserialize)]
struct SecretKey {
    name: String,
    key: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Authorization {
    r#type: String,
    acls: Option<Vec<Spanned<AclRule>>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AclRule {
    resource: AclRuleResource,
    operation: Option<String>,
    #[serde(default, deserialize_with = "values::operations")]
    operations: Vec<String>,
    #[serde(default = "allow")]
    r#type: String,
    #[serde(default = "any_host")]
    host: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct AclRuleResource {
    r#type: String,
    name: Option<String>,
    #[serde(default, deserialize_with = "pattern_type")]
    pattern_type: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "camelCase")]
enum UserQuota {
    ProducerByteRate,
    ConsumerByteRate,
    RequestPercentage,
    ControllerMutationRate,
}

impl UserQuota {
    fn key(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
        }
    }
}

/// Adds Kubernetes resources to a [`DesiredState`].
#[derive(Default)]
pub(super) struct StrimziReader {
    /// The values by Secret and key. A value is `None` if it is not text, or if several Secrets of that name disagree.
    secrets: BTreeMap<String, BTreeMap<String, Option<Secret>>>,
    clusters: BTreeSet<String>,
}

impl StrimziReader {
    pub(super) fn with_secrets_of(documents: &[FileDocument]) -> Self {
        let mut reader = Self::default();
        for (_, Spanned { value: document, .. }) in documents {
            let name = document
                .metadata
                .as_ref()
                .and_then(|metadata| metadata.name.as_ref());
            let (DocumentKind::Read(KubernetesKind::Secret), Some(name)) = (&document.kind, name) else {
                continue;
            };
            let decode = |text: &str| String::from_utf8(BASE64.decode(text.trim()).ok()?).ok();
            let encoded = document
                .data
                .iter()
                .flatten()
                .map(|(key, text)| (key, decode(text)));
            let plain = document
                .string_data
                .iter()
                .flatten()
                .map(|(key, text)| (key, Some(text.clone())));
            let values = reader.secrets.entry(name.clone()).or_default();
            for (key, value) in encoded.chain(plain).collect::<BTreeMap<_, _>>() {
                let value = value.map(Secret::new);
                let agrees = values.get(key).is_none_or(|known| *known == value);
                values.insert(key.clone(), value.filter(|_| agrees));
            }
        }
        reader
    }

    pub(super) fn add(
        &mut self,
        state: &mut DesiredState,
        file: &Path,
        at: &str,
        document: Document,
    ) -> anyhow::Result<()> {
        let is_topic = match document.kind {
            DocumentKind::Read(KubernetesKind::KafkaTopic) => true,
            DocumentKind::Read(KubernetesKind::KafkaUser) => false,
            DocumentKind::Invalid(why) => bail!(why),
            _ if document.spec.is_some() => {
                bail!("a document with a spec needs the kind KafkaTopic or KafkaUser")
            }
            _ => return Ok(()),
        };
        let (metadata, spec) = (
            document.metadata.unwrap_or_default(),
            document.spec.unwrap_or_default(),
        );
        let name = metadata.name.context("metadata.name is missing")?;
        if let Some(cluster) = metadata.labels.unwrap_or_default().remove("strimzi.io/cluster")
            && self.clusters.len() < 2
            && self.clusters.insert(cluster)
        {
            ensure!(
                self.clusters.len() == 1,
                "the resources belong to several clusters, {:?}; apply those of one",
                self.clusters
            );
        }
        let has_topic_keys =
            spec.topic_name.is_some() || spec.partitions.or(spec.replicas).is_some() || spec.config.is_some();
        let has_user_keys =
            spec.authentication.is_some() || spec.authorization.is_some() || spec.quotas.is_some();
        if !is_topic {
            ensure!(
                !has_topic_keys,
                "the KafkaUser {name:?} has keys of a KafkaTopic; correct its kind"
            );
            return self.add_user(state, file, at, name, spec);
        }
        ensure!(
            !has_user_keys,
            "the KafkaTopic {name:?} has keys of a KafkaUser; correct its kind"
        );
        let name = spec.topic_name.unwrap_or(name);
        let annotations = metadata.annotations.unwrap_or_default();
        let has = |key: &str, value: &str| {
            annotations
                .get(key)
                .is_some_and(|found| found.eq_ignore_ascii_case(value))
        };
        if has("strimzi.io/managed", "false") || has("strimzi.io/pause-reconciliation", "true") {
            state.unmanaged_topics.insert(name);
            return Ok(());
        }
        let topic = TopicEntry {
            name,
            partitions: spec.partitions,
            replication_factor: spec.replicas,
            config: spec.config,
        };
        state.add_topic(file, at, topic)
    }

    fn add_user(
        &self,
        state: &mut DesiredState,
        file: &Path,
        at: &str,
        mut name: String,
        spec: ResourceSpec,
    ) -> anyhow::Result<()> {
        if let Some(Authentication { r#type, password }) = spec.authentication {
            match r#type.as_str() {
                "tls" | "tls-external" => name = format!("CN={name}"),
                "scram-sha-512" => {
                    let password = if state.ignores_passwords {
                        None
                    } else {
                        self.password(&name, password)?
                    };
                    state.add_user(at, &name, ScramMechanism::Sha512, password)?;
                }
                other => bail!(
                    "unknown authentication type {other:?}; expected tls, tls-external or scram-sha-512"
                ),
            }
        }
        if let Some(authorization) = spec.authorization {
            ensure!(
                authorization.r#type == "simple",
                "unknown authorization type {:?}; expected simple",
                authorization.r#type
            );
            for rule in authorization.acls.unwrap_or_default() {
                let (at, rule) = (position(file, &rule), rule.value);
                let is_cluster = rule.resource.r#type == "cluster";
                let acl = AclEntry {
                    principal: format!("User:{name}"),
                    resource_type: rule.resource.r#type,
                    name: rule.resource.name.filter(|_| !is_cluster),
                    pattern_type: rule.resource.pattern_type.filter(|_| !is_cluster),
                    operations: rule.operations.into_iter().chain(rule.operation).collect(),
                    permission: rule.r#type,
                    host: rule.host,
                };
                state
                    .add_acls(&at, acl)
                    .with_context(|| format!("in the ACL at {at}"))?;
            }
        }
        if let Some(quotas) = spec.quotas {
            let config = quotas
                .into_iter()
                .map(|(quota, value)| (quota.key().to_owned(), value))
                .collect();
            state.add_quotas(
                at,
                QuotaEntry {
                    user: Some(name),
                    client_id: None,
                    ip: None,
                    config,
                },
            )?;
        }
        Ok(())
    }

    /// Without a reference, the password is in the Secret that Strimzi has generated under the user's name.
    fn password(&self, user: &str, reference: Option<Password>) -> anyhow::Result<Option<Secret>> {
        let is_named = reference.is_some();
        let generated = || SecretKey {
            name: user.to_owned(),
            key: "password".to_owned(),
        };
        let source = reference.map_or_else(generated, |password| password.value_from.secret_key_ref);
        let SecretKey { name, key } = &source;
        match self.secrets.get(name).and_then(|values| values.get(key)) {
            Some(Some(password)) => Ok(Some(password.clone())),
            Some(None) => {
                bail!("the key {key:?} of the Secret {name:?} is not text in Base64, or has several values")
            }
            None if is_named => {
                bail!("the files have no Secret {name:?} with the key {key:?}; add it with another --file")
            }
            None => Ok(None),
        }
    }
}
