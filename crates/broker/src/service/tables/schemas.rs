//! The schemas with which a table converts its topic's keys and values, and the workers that apply them.

use std::net::Ipv4Addr;
use std::sync::Arc;

use metadata::ClusterImage;
use protocol::TopicName;
use schema_worker::{CpuAccount, SchemaWorkers, WorkerQueue};
use schemas::payload::{RecordPart, SchemaIdentifier};
use schemas::subject::{acl_resource, split};
use schemas::tasks::{SchemaTask, TaskRunner};
use schemas::{Registry, RegistryError, SchemaSource, SchemaType};
use security::acl::{AclResource, AclSubject, Authorizer, Operation, ResourceType};
use security::{Groups, Principal};
use tables::data::{DataError, SchemaLookup};
use tokio_util::sync::CancellationToken;

/// Runs each task in its own turn at a worker, with its own limits.
pub(super) struct TableWorkers<'a>(pub(super) &'a SchemaWorkers);

impl TaskRunner for TableWorkers<'_> {
    fn run(&self, source: &SchemaSource, task: &SchemaTask, data: &[u8]) -> Result<Vec<u8>, RegistryError> {
        let (never, account) = (CancellationToken::new(), CpuAccount::default());
        self.0
            .run_blocking(WorkerQueue::Tables, &never, &account, |runner| {
                runner.run(source, task, data)
            })
    }
}

pub(super) struct TopicSchemas {
    pub(super) topic: TopicName,
    pub(super) registry: Registry,
    pub(super) image: Arc<ClusterImage>,
    pub(super) authorizer: Option<Arc<Authorizer>>,
}

/// Whether a subject's name ties it to `topic`, with the default naming strategy or with `TopicRecordNameStrategy`.
fn belongs_to(subject: &str, topic: &str) -> bool {
    let name = split(subject).1;
    let resource = acl_resource(name);
    // A record's name has no hyphen, so `a-b-value` and `a-b-Order` do not belong to `a`.
    let owner = name.rsplit_once('-').map_or(name, |(owner, _)| owner);
    resource == topic || owner == topic
}

/// Whether the keys of `topic` may have a subject's schemas. MirrorMaker puts a prefix before a topic's name.
fn may_name_keys(subject: &str, topic: &str) -> bool {
    let name = split(subject).1;
    !name.ends_with("-value")
        && name
            .strip_suffix("-key")
            .is_none_or(|owner| topic.ends_with(owner))
}

impl TopicSchemas {
    /// Whether the table may show a subject's field names. A producer could otherwise learn any schema by naming its id.
    fn may_use(&self, subject: &str) -> bool {
        let Some(authorizer) = self
            .authorizer
            .as_ref()
            .filter(|_| !belongs_to(subject, self.topic.as_str()))
        else {
            return true;
        };
        // The table's readers may be in any group.
        let groups = if self.image.groups_claim().is_some() {
            Groups::Unknown
        } else {
            Groups::None
        };
        let everyone = AclSubject {
            principal: &Principal::user("*"),
            groups: &groups,
            address: Ipv4Addr::UNSPECIFIED.into(),
        };
        let resource = AclResource {
            resource_type: ResourceType::Topic,
            name: acl_resource(subject),
        };
        authorizer
            .decide(&self.image.acls, everyone, Operation::Describe, resource)
            .is_allowed()
    }
}

impl SchemaLookup for TopicSchemas {
    fn source(&self, part: RecordPart, id: Option<SchemaIdentifier>) -> Result<(i32, SchemaSource), String> {
        let subject = part.subject(self.topic.as_str());
        let version = match id {
            None => {
                let latest = self.registry.versions_of(&subject, false).next_back();
                latest.ok_or_else(|| format!("the registry has no subject {subject}"))?
            }
            Some(id) => {
                let mut versions = self.registry.find(id, &subject).peekable();
                versions
                    .peek()
                    .ok_or_else(|| format!("the registry has no schema {id}"))?;
                versions.find(|version| self.may_use(&version.subject)).ok_or_else(|| {
                    format!(
                        "schema {id} belongs to another subject. Register it under {subject}, or give User:* the Describe \
                         permission on its subject, with no DENY for a group"
                    )
                })?
            }
        };
        let source = self.registry.source(version).map_err(|error| error.message)?;
        Ok((version.id, source))
    }

    fn is_key_schema(&self, id: SchemaIdentifier) -> Result<bool, DataError> {
        let mut versions = self
            .registry
            .find(id, &RecordPart::Key.subject(self.topic.as_str()));
        Ok(versions.any(|version| may_name_keys(&version.subject, self.topic.as_str())))
    }

    fn other_avro_ids(&self) -> Vec<i32> {
        let subject = RecordPart::Value.subject(self.topic.as_str());
        let latest = self.registry.versions_of(&subject, false).next_back();
        let avro = self.registry.versions_of(&subject, true).rev();
        let avro = avro.filter(|version| version.definition.schema_type == SchemaType::Avro);
        avro.map(|version| version.id)
            .filter(|&id| latest.is_none_or(|latest| latest.id != id))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use metadata::ConfigResource;
    use metadata::configs::GROUPS_CLAIM_KEY;
    use security::acl::{AclBinding, PatternType, Permission};

    use super::*;

    #[test]
    fn a_table_uses_another_subject_only_if_every_group_may_describe_it() {
        let everybody = ("User:*", Permission::Allow);
        let denial = ("Group:interns", Permission::Deny);
        for (has_claim, acls, expected) in [
            (true, vec![everybody], true),
            (true, vec![everybody, denial], false),
            (false, vec![everybody, denial], true),
            (true, vec![("Group:staff", Permission::Allow)], false),
        ] {
            let mut image = ClusterImage::default();
            if has_claim {
                let settings = image.configs.entry(ConfigResource::ClusterDefault).or_default();
                settings.insert(GROUPS_CLAIM_KEY.to_owned(), "groups".to_owned());
            }
            for &(principal, permission) in &acls {
                image.acls.insert(&AclBinding {
                    resource_type: ResourceType::Topic,
                    pattern_type: PatternType::Literal,
                    resource_name: "*".to_owned(),
                    principal: Principal::parse(principal).unwrap(),
                    host: "*".to_owned(),
                    operation: Operation::Describe,
                    permission,
                });
            }
            let table = TopicSchemas {
                topic: TopicName::new("orders").unwrap(),
                registry: Registry::default(),
                image: Arc::new(image),
                authorizer: Some(Arc::default()),
            };
            assert!(table.may_use("orders-value"));
            assert_eq!(table.may_use("salaries-value"), expected, "{acls:?}");
        }
    }

    #[test]
    fn keys_have_no_schemas_of_values_or_of_other_topics() {
        let subjects = [
            "east.a-key",
            ":.staging:a-key",
            "shop.Id",
            "east.a-value",
            "b-key",
        ];
        assert_eq!(
            subjects.map(|subject| may_name_keys(subject, "east.a")),
            [true, true, true, false, false]
        );
    }

    #[test]
    fn a_subject_belongs_only_to_the_topic_that_it_names() {
        for (subject, expected) in [
            ("a-value", true),
            (":.staging:a-key", true),
            ("a-shop.Order", true),
            ("a-b-value", false),
            ("a-b-shop.Order", false),
            ("shop.Order", false),
        ] {
            assert_eq!(belongs_to(subject, "a"), expected, "{subject}");
        }
    }
}
