//! Tells the Kubernetes resources that `ottla apply` reads from those that it skips, such as the rest of a Helm chart.

use serde::de::{DeserializeSeed, Error, IgnoredAny, IntoDeserializer, MapAccess};

/// The keys of the resources that are read, apart from `apiVersion` and `kind`.
const RESOURCE_KEYS: [&str; 8] = [
    "metadata",
    "spec",
    "items",
    "data",
    "stringData",
    "status",
    "type",
    "immutable",
];
const KINDS: [(&str, KubernetesKind); 6] = [
    ("KafkaTopic", KubernetesKind::KafkaTopic),
    ("KafkaUser", KubernetesKind::KafkaUser),
    ("Secret", KubernetesKind::Secret),
    ("List", KubernetesKind::List),
    ("KafkaTopicList", KubernetesKind::List),
    ("KafkaUserList", KubernetesKind::List),
];
/// The kinds that are known to declare no topic, user or ACL. Any other may be a misspelling, or wrap a resource that does. A
/// Kustomization is not among them, because it may include resources from elsewhere, or rename those beside it.
pub(super) const UNRELATED_KINDS: &[&str] = &[
    "ConfigMap",
    "CronJob",
    "Deployment",
    "Ingress",
    "Job",
    "Kafka",
    "KafkaBridge",
    "KafkaConnect",
    "KafkaConnector",
    "KafkaMirrorMaker2",
    "KafkaNodePool",
    "KafkaRebalance",
    "Namespace",
    "NetworkPolicy",
    "PodDisruptionBudget",
    "PodMonitor",
    "Role",
    "RoleBinding",
    "Service",
    "ServiceAccount",
    "ServiceMonitor",
    "StatefulSet",
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KubernetesKind {
    KafkaTopic,
    KafkaUser,
    Secret,
    List,
}

/// What a document is.
#[derive(Default)]
pub(super) enum DocumentKind {
    /// It has no `kind`, like Ottla's own lists.
    #[default]
    Plain,
    Read(KubernetesKind),
    Skipped(String),
    /// Why it can be neither read nor skipped. The parser would report that at the document's end.
    Invalid(String),
}

impl DocumentKind {
    /// A misspelt kind is an error. If it were skipped, `--prune` would delete its topic or user.
    fn named(name: String) -> Result<Self, String> {
        if let Some((_, kind)) = KINDS.iter().find(|(known, _)| *known == name) {
            return Ok(Self::Read(*kind));
        }
        let is_near = |known: &str| {
            strsim::osa_distance(&known.to_lowercase(), &name.to_lowercase()) <= known.len() / 4
        };
        match KINDS
            .iter()
            .find(|(known, _)| name.len() < 2 * known.len() && is_near(known))
        {
            Some((known, _)) => Err(format!("unknown kind {name:?}; did you mean {known}?")),
            None => Ok(Self::Skipped(name)),
        }
    }
}

/// The entries of a document without `apiVersion` and `kind`. They end early if the kind is one to skip, whose other keys may have
/// any form.
pub(super) struct EntriesOfKind<M> {
    map: M,
    kind: DocumentKind,
    has_api_version: bool,
    /// The first key before `kind` that none of the resources that are read has.
    strange_key: Option<String>,
}

impl<M> EntriesOfKind<M> {
    pub(super) const fn new(map: M) -> Self {
        Self {
            map,
            kind: DocumentKind::Plain,
            has_api_version: false,
            strange_key: None,
        }
    }

    /// Call it once all entries are read.
    pub(super) fn into_kind(self) -> DocumentKind {
        DocumentKind::Invalid(match (self.kind, self.strange_key) {
            (DocumentKind::Skipped(name), _) if !self.has_api_version => format!(
                "unknown kind {name:.100}; expected KafkaTopic, KafkaUser or Secret, or another resource with an apiVersion"
            ),
            (DocumentKind::Read(_), Some(key)) => {
                format!(
                    "unknown key `{key:.100}`; expected one of {}",
                    RESOURCE_KEYS.join(", ")
                )
            }
            (DocumentKind::Plain, Some(key)) => {
                format!("a document with an apiVersion and `{key:.100}` needs a kind")
            }
            (kind, _) => return kind,
        })
    }
}

impl<'de, M: MapAccess<'de>> MapAccess<'de> for EntriesOfKind<M> {
    type Error = M::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, M::Error> {
        while let Some(key) = self.map.next_key::<String>()? {
            match (key.as_str(), &self.kind) {
                ("kind", _) => {
                    self.kind = DocumentKind::named(self.map.next_value()?).map_err(Error::custom)?;
                    continue;
                }
                ("apiVersion", _) => self.has_api_version = true,
                (_, DocumentKind::Skipped(_)) => {}
                (other, DocumentKind::Plain)
                    if self.has_api_version
                        && !RESOURCE_KEYS.contains(&other)
                        && !super::document::LISTS.contains(&other) =>
                {
                    self.strange_key.get_or_insert(key);
                }
                _ => return seed.deserialize(key.into_deserializer()).map(Some),
            }
            self.map.next_value::<IgnoredAny>()?;
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, M::Error> {
        self.map.next_value_seed(seed)
    }
}

#[cfg(test)]
mod tests;
