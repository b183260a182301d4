//! The one place where audit events are made and published.

use std::any::Any;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::mem::take;
use std::sync::{Arc, OnceLock};

use chrono::{DateTime, SecondsFormat};
use protocol::grpc::v1::CreatedTopic;
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::{AuthorizationGrant, CallerScopedBrokerService};
use crate::audit::{Arguments, AuditEvent, AuditResult, Interface, LOG_TARGET, Outcome, shortened};
use crate::clients::caller::{Caller, CallerIdentity};
use crate::serving_node::ServingNode;

/// The names that the service reports when it starts a request's change. They are the event's resources if the request
/// has only an id or a token's HMAC. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ChangedNames(Arc<OnceLock<Vec<String>>>);

impl ChangedNames {
    pub(super) fn report(&self, names: &[&str]) {
        self.0
            .get_or_init(|| names.iter().copied().map(shortened).collect());
    }

    pub(super) fn is_reported(&self) -> bool {
        self.0.get().is_some()
    }
}

/// The event of a running request. It is published when it is dropped, so a cancelled request has one too.
#[derive(Debug)]
#[must_use]
pub struct PendingAudit {
    node: ServingNode,
    caller: Caller,
    interface: Interface,
    pub operation: &'static str,
    /// Makes the values of `fields`.
    pub arguments: Arguments,
    /// The event's `arguments`.
    pub fields: Map<String, Value>,
    /// A request and the function that makes `fields` from it, for requests that rarely get an event.
    pub deferred_fields: Option<(Box<dyn Any + Send + Sync>, MakeFields)>,
    pub changed: ChangedNames,
    commit: Option<Commit>,
    /// `None` if the request gets no event.
    outcome: Option<Outcome>,
}

type MakeFields = fn(&dyn Any, &mut Arguments) -> Map<String, Value>;

/// A request that may be a consumer's commit. Hashes identify its sender and its partitions.
#[derive(Debug)]
struct Commit {
    client: u64,
    connection: u64,
    offsets: Vec<(u64, i64)>,
}

impl CallerScopedBrokerService {
    /// Starts the event of a request.
    pub fn begin_audit(&self, interface: Interface, operation: &'static str) -> PendingAudit {
        PendingAudit {
            node: self.node(AuthorizationGrant::FREE).clone(),
            caller: self.caller().clone(),
            interface,
            operation,
            arguments: Arguments::default(),
            fields: Map::new(),
            deferred_fields: None,
            changed: ChangedNames::default(),
            commit: None,
            outcome: Some(Outcome::failure(AuditResult::Unknown, "CANCELLED")),
        }
    }

    /// Whether the caller has the default client id of Java's admin client, which Kafka's tools use.
    pub fn has_admin_client_id(&self) -> bool {
        self.caller().client_id.starts_with("adminclient-")
    }

    /// Audits the topics that were created because the caller used them. Failures get no event, because clients repeat
    /// such requests many times a second.
    pub(super) fn audit_automatic_topics(&self, results: &[CreatedTopic]) {
        for topic in results {
            if topic.error.as_ref().is_none_or(|error| error.code == 0) {
                let mut audit = self.begin_audit(Interface::Automatic, "create topics");
                let name = audit.arguments.resource(topic.name.as_str().into());
                let fields = vec![("name", name), ("partitions", topic.partitions.into())];
                audit.fields = audit.arguments.object(fields);
                audit.finish(Outcome::default());
            }
        }
    }
}

impl PendingAudit {
    /// Marks the request as a commit that may be a consumer's, which gets no event if it is routine. `topics` has each
    /// topic's partitions and offsets. A REST `instance` takes the place of the connection.
    pub fn may_be_routine_commit<T: Hash, P: IntoIterator<Item = (i32, i64)>>(
        &mut self,
        instance: Option<&str>,
        group: &str,
        topics: impl Iterator<Item = (T, P)>,
    ) {
        let (connection, client_id) = (&self.caller.connection, &self.caller.client_id);
        let address = instance.is_none().then_some(connection.address);
        let host = address.map(|address| address.ip());
        let offsets = topics.flat_map(|(topic, offsets)| {
            let topic = hash(topic);
            offsets
                .into_iter()
                .map(move |(partition, offset)| (hash((topic, partition)), offset))
        });
        self.commit = Some(Commit {
            client: hash((connection.identity.to_string(), host, client_id, group)),
            connection: hash((instance, address)),
            offsets: offsets.collect(),
        });
    }

    fn is_routine_commit(&self, result: AuditResult) -> bool {
        let (Some(commit), ServingNode::Broker(broker)) = (&self.commit, &self.node) else {
            return false;
        };
        // The commits of all healthy consumers fail when their coordinator moves, and are then repeated.
        if result == AuditResult::Failed {
            return true;
        }
        // Each result has its own series, so that denied attempts cannot hide the one that succeeds.
        let client = hash((commit.client, result as u8));
        let recent = &broker.recent_commits;
        !recent.note(client, commit.connection, &commit.offsets, Instant::now())
    }

    /// Publishes the event.
    pub fn finish(mut self, outcome: Outcome) {
        self.outcome = Some(outcome);
    }

    /// Publishes nothing, because the request has turned out to be no change.
    pub fn discard(mut self) {
        self.outcome = None;
    }

    fn event(&mut self, outcome: &Outcome) -> AuditEvent {
        if let Some((request, make_fields)) = self.deferred_fields.take() {
            self.fields = make_fields(&*request, &mut self.arguments);
        }
        if self.arguments.resources.is_empty() {
            let names = self.changed.0.get().map(Vec::as_slice).unwrap_or_default();
            self.arguments.list(names.len(), &mut |arguments, index| {
                arguments.resource(names[index].as_str().into())
            });
        }
        let time = DateTime::from_timestamp_millis(protocol::wall_ms()).unwrap_or_default();
        let connection = &self.caller.connection;
        AuditEvent {
            time: time.to_rfc3339_opts(SecondsFormat::Millis, true),
            node: self.node.id().get(),
            principal: shortened(&connection.identity.to_string()),
            address: connection.address.to_string(),
            listener: connection.listener.to_string(),
            interface: self.interface,
            client_id: shortened(&self.caller.client_id),
            operation: self.operation,
            resources: take(&mut self.arguments.resources),
            arguments: take(&mut self.fields),
            result: outcome.result(),
            error: outcome.error(),
        }
    }
}

impl Drop for PendingAudit {
    fn drop(&mut self) {
        // The broker that has forwarded a request publishes its event, because it knows the client.
        let is_forwarded = matches!(self.caller.connection.identity, CallerIdentity::Broker(_));
        let Some(outcome) = self.outcome.take().filter(|_| !is_forwarded) else {
            return;
        };
        if self.is_routine_commit(outcome.result()) {
            return;
        }
        let event = self.event(&outcome);
        let json = serde_json::to_string(&event).expect("all JSON keys are strings");
        tracing::info!(target: LOG_TARGET, "event {json}");
        self.node.publish_audit_event(&event);
    }
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
