//! Authorization: the only path from a client request to the broker's components.
//!
//! Access requires an [`AuthorizationGrant`], which only this module creates: after the authorizer allows the
//! operation, or when no authorization is needed. An operation must therefore either check or name
//! `AuthorizationGrant::FREE`. The compiler cannot tell whether that choice is right, so review each use of it.

use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;
use metadata::{BrokerRegistration, ClusterImage, ConfigResource, PartitionRegistration, Topic};
use protocol::{BrokerId, ErrorCode};
use security::acl::{AclResource, AclSubject, Authorizer, CLUSTER, Operation, ResourceType};

use super::topics::topic_ref::TopicRef;
use super::{ChangedNames, MissingPermission};
use crate::audit::{AuditedOperation, LOG_TARGET, MAX_ITEMS};
use crate::clients::caller::{Caller, CallerIdentity};
use crate::context::BrokerContext;
use crate::node_authorizer::NodeAuthorizer;
use crate::serving_node::ServingNode;

/// The broker's operations, each authorized and charged to quotas for one client. Request handlers reach the broker
/// only through this type. Clones act for the same client.
#[derive(Clone, Debug)]
pub struct CallerScopedBrokerService {
    node: ServingNode,
    caller_authorizer: CallerAuthorizer,
    /// Present while the request has an audit event.
    changed: Option<ChangedNames>,
}

/// The node's authorizer, and the caller that it checks.
#[derive(Clone, Debug)]
struct CallerAuthorizer {
    authorizer: Arc<NodeAuthorizer>,
    caller: Caller,
    /// Where to record the permission that was denied, so that the error response can name it.
    missing_permission: Option<MissingPermission>,
}

/// Proof that the caller is authorized for an operation.
#[derive(Clone, Copy, Debug)]
pub struct AuthorizationGrant(());

impl AuthorizationGrant {
    /// An authorization grant that needs no ACL check. It is for operations open to every client, such as reading this
    /// broker's id, and for continuing work that was already authorized.
    pub(super) const FREE: Self = Self(());
}

/// A topic on which the caller is authorized for the requested operation.
#[derive(Clone, Copy, Debug)]
pub struct AuthorizedTopic<'a> {
    topic: &'a Arc<Topic>,
    pub grant: AuthorizationGrant,
}

impl<'a> AuthorizedTopic<'a> {
    /// The topic, borrowed for the lifetime of the metadata view.
    pub fn topic(self) -> &'a Arc<Topic> {
        self.topic
    }
}

impl Deref for AuthorizedTopic<'_> {
    type Target = Topic;

    fn deref(&self) -> &Topic {
        self.topic
    }
}

impl CallerScopedBrokerService {
    pub fn new(broker: Arc<BrokerContext>, caller: Caller) -> Self {
        Self::on(ServingNode::Broker(broker), caller)
    }

    /// Creates the service of a broker or a controller.
    pub fn on(node: ServingNode, caller: Caller) -> Self {
        let authorizer = Arc::clone(node.node_authorizer());
        let caller_authorizer = CallerAuthorizer {
            missing_permission: authorizer.is_configured().then(MissingPermission::default),
            authorizer,
            caller,
        };
        Self {
            node,
            caller_authorizer,
            changed: None,
        }
    }

    /// Reports to the request's [`MissingPermission`] and [`ChangedNames`] extensions, if it has them.
    pub fn notifying<T>(mut self, request: &tonic::Request<T>) -> Self {
        if let Some(missing) = request.extensions().get::<MissingPermission>() {
            self.caller_authorizer.missing_permission = Some(missing.clone());
        }
        self.changed = request.extensions().get::<ChangedNames>().cloned();
        self
    }

    /// Reports the names of what the request changes to its audit event.
    pub fn report_changes_to(&mut self, changed: ChangedNames) {
        self.changed = Some(changed);
    }

    /// The message for the authorization that has just failed. It names the user and the missing ACL.
    pub fn denial(&self) -> String {
        self.caller_authorizer.denial()
    }

    /// Gives access to the broker's components. The grant proves that the caller was authorized.
    pub(super) fn broker(&self, _: AuthorizationGrant) -> &Arc<BrokerContext> {
        match &self.node {
            ServingNode::Broker(broker) => broker,
            ServingNode::Controller(_) => unreachable!("a controller dispatches no API that needs a broker"),
        }
    }

    /// Gives access to the components that a controller has too.
    pub(super) fn node(&self, _: AuthorizationGrant) -> &ServingNode {
        &self.node
    }

    pub(super) fn caller(&self) -> &Caller {
        &self.caller_authorizer.caller
    }

    /// The current metadata image, filtered by the caller's permissions. It is empty until the first metadata arrives.
    pub fn view(&self) -> AuthorizedMetadataView {
        self.view_of(self.node.images().current())
    }

    /// The caller's view of the given metadata image, filtered by its permissions.
    pub fn view_of(&self, image: Arc<ClusterImage>) -> AuthorizedMetadataView {
        let caller_authorizer = self.caller_authorizer.clone();
        AuthorizedMetadataView {
            image,
            caller_authorizer,
        }
    }

    /// Whether there is an authorizer.
    pub fn has_authorizer(&self) -> bool {
        self.caller_authorizer.authorizer.is_configured()
    }

    /// Authorizes an operation. A denial is written to the audit log.
    pub(crate) fn authorize(
        &self,
        operation: Operation,
        resource: AclResource<'_>,
    ) -> Result<AuthorizationGrant, ErrorCode> {
        let image = self.node.images().current();
        self.caller_authorizer.authorize(&image, operation, resource)
    }

    /// Authorizes an operation on the cluster.
    pub fn authorize_cluster(&self, operation: Operation) -> Result<AuthorizationGrant, ErrorCode> {
        self.authorize(operation, THE_CLUSTER)
    }

    /// Authorizes an operation on a group.
    pub fn authorize_group(
        &self,
        operation: Operation,
        group: &str,
    ) -> Result<AuthorizationGrant, ErrorCode> {
        self.authorize(operation, of(ResourceType::Group, group))
    }

    /// Authorizes an operation on a transactional id.
    pub fn authorize_transactional_id(
        &self,
        operation: Operation,
        id: &str,
    ) -> Result<AuthorizationGrant, ErrorCode> {
        self.authorize(operation, of(ResourceType::TransactionalId, id))
    }

    /// Whether the operation is allowed on at least one topic.
    pub(crate) fn may_with_some_topic(&self, operation: Operation) -> bool {
        let image = self.node.images().current();
        self.caller_authorizer.passes(&image, |authorizer, client| {
            authorizer.allows_some(&image.acls, client, operation, ResourceType::Topic)
        })
    }

    /// Writes a `change` line before the change is made. Unlike the request's event, it exists even if the node crashes.
    pub(super) fn audit_change<'a>(
        &self,
        operation: AuditedOperation,
        of: impl IntoIterator<Item = &'a str>,
    ) {
        let names: Vec<&str> = of.into_iter().collect();
        if let Some(changed) = &self.changed {
            changed.report(&names);
        }
        let (named, rest) = names.split_at(names.len().min(MAX_ITEMS));
        let (operation, more) = (operation.name(), rest.len());
        tracing::info!(target: LOG_TARGET, caller = %self.caller_authorizer.caller, operation, of = ?named, more, "change");
    }

    /// Adds resources to the request's event that it changes without naming them.
    pub(super) fn audit_resources(&self, names: impl IntoIterator<Item = impl AsRef<str>>) {
        if let Some(changed) = &self.changed {
            changed.report_found(names);
        }
    }

    /// Logs a routine client operation at debug level.
    pub(super) fn log_operation<'a>(&self, operation: &'static str, of: impl IntoIterator<Item = &'a str>) {
        if tracing::enabled!(tracing::Level::DEBUG) {
            let of: Vec<&str> = of.into_iter().collect();
            tracing::debug!(caller = %self.caller_authorizer.caller, operation, ?of, "a client performed a routine administrative operation");
        }
    }
}

impl CallerAuthorizer {
    fn authorize(
        &self,
        image: &ClusterImage,
        operation: Operation,
        resource: AclResource<'_>,
    ) -> Result<AuthorizationGrant, ErrorCode> {
        if self.may(image, operation, resource) {
            return Ok(AuthorizationGrant(()));
        }
        Err(self.refuse(image, operation, resource))
    }

    /// Writes a denial to the audit log, and records it for the error response.
    fn refuse(&self, image: &ClusterImage, operation: Operation, resource: AclResource<'_>) -> ErrorCode {
        let caller = &self.caller;
        let AclResource { resource_type, name } = resource;
        let unknown_groups = (caller.connection.groups(image) == security::Groups::Unknown).then_some(true);
        tracing::info!(target: LOG_TARGET, %caller, %operation, %resource_type, ?name, unknown_groups, "refused");
        self.record_denial(operation, format_args!("{resource_type} {name:.255}"));
        rejection(resource_type)
    }

    fn record_denial(&self, operation: Operation, resource: std::fmt::Arguments<'_>) {
        if let Some(missing_permission) = &self.missing_permission {
            let user = &self.caller.connection.identity;
            missing_permission.notify(format!("{user} lacks the permission {operation} on {resource}"));
        }
    }

    fn denial(&self) -> String {
        const MESSAGE: &str = "not authorized";
        self.missing_permission
            .as_ref()
            .map_or_else(|| MESSAGE.to_owned(), |missing| missing.explain(MESSAGE))
    }

    /// Checks a permission without writing to the audit log.
    fn may(&self, image: &ClusterImage, operation: Operation, resource: AclResource<'_>) -> bool {
        self.passes(image, |authorizer, client| {
            let decision = authorizer.decide(&image.acls, client, operation, resource);
            decision.is_allowed()
        })
    }

    /// Whether the client passes `check`. It is not checked if there is no authorizer, or if another broker forwarded the
    /// request and has already authorized it.
    fn passes(&self, image: &ClusterImage, check: impl FnOnce(&Authorizer, AclSubject<'_>) -> bool) -> bool {
        let Some(authorizer) = self.authorizer.at(image) else {
            return true;
        };
        let connection = &self.caller.connection;
        match &connection.identity {
            CallerIdentity::Broker(_) => true,
            CallerIdentity::Client(principal) => {
                let client = AclSubject {
                    principal,
                    groups: &connection.groups(image),
                    address: connection.address.ip(),
                };
                check(&authorizer, client)
            }
        }
    }
}

const THE_CLUSTER: AclResource<'static> = AclResource {
    resource_type: ResourceType::Cluster,
    name: CLUSTER,
};

fn of(resource_type: ResourceType, name: &str) -> AclResource<'_> {
    AclResource { resource_type, name }
}

/// The authorization error code for a resource type.
const fn rejection(resource_type: ResourceType) -> ErrorCode {
    match resource_type {
        ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
        ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
        ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => {
            ErrorCode::ClusterAuthorizationFailed
        }
    }
}

/// The cluster metadata at one offset, as visible to one caller. All checks on one view use the same ACLs.
#[derive(Clone, Debug)]
pub struct AuthorizedMetadataView {
    image: Arc<ClusterImage>,
    caller_authorizer: CallerAuthorizer,
}

impl AuthorizedMetadataView {
    /// Looks up a topic on which the caller may perform `operation`.
    ///
    /// A name is authorized before the lookup, so an unauthorized caller cannot tell whether the topic exists. Topic
    /// ids are random, so reporting an unknown id reveals nothing.
    pub fn topic(&self, topic: &TopicRef, operation: Operation) -> Result<AuthorizedTopic<'_>, ErrorCode> {
        match topic {
            TopicRef::Name(name) => {
                let grant = self.authorize_topic(name, operation)?;
                let topic = topic.look_up(&self.image)?;
                Ok(AuthorizedTopic { topic, grant })
            }
            TopicRef::Id(_) => {
                let topic = topic.look_up(&self.image)?;
                let grant = self.authorize_unnamed_topic(topic.name.as_str(), operation)?;
                Ok(AuthorizedTopic { topic, grant })
            }
        }
    }

    /// Authorizes an operation on a topic name, whether or not the topic exists.
    pub fn authorize_topic(&self, name: &str, operation: Operation) -> Result<AuthorizationGrant, ErrorCode> {
        let resource = of(ResourceType::Topic, name);
        self.caller_authorizer.authorize(&self.image, operation, resource)
    }

    /// Like [`Self::authorize_topic`], for a name that the caller has not sent. A denial reveals it only to a caller who
    /// may describe the topic.
    pub fn authorize_unnamed_topic(
        &self,
        name: &str,
        operation: Operation,
    ) -> Result<AuthorizationGrant, ErrorCode> {
        self.authorize_topic(name, operation).inspect_err(|_| {
            if !self.may_with_topic(name, Operation::Describe) {
                self.caller_authorizer
                    .record_denial(operation, format_args!("a topic that it may not describe"));
            }
        })
    }

    /// A denial without the resource's name, for a response that repeats it for each partition.
    pub(crate) fn short_denial(&self, operation: Operation, resource_type: ResourceType) -> String {
        let user = &self.caller_authorizer.caller.connection.identity;
        format!("{user} lacks the permission {operation} on this {resource_type}")
    }

    /// See [`CallerScopedBrokerService::denial`].
    pub fn denial(&self) -> String {
        self.caller_authorizer.denial()
    }

    /// Like [`Self::topic`], but takes a topic name.
    pub fn topic_named(&self, name: &str, operation: Operation) -> Result<AuthorizedTopic<'_>, ErrorCode> {
        self.topic(&TopicRef::Name(name.to_owned()), operation)
    }

    /// Every topic that the caller may see.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.image
            .topics
            .values()
            .filter(|topic| self.may_with_topic(topic.name.as_str(), Operation::Describe))
    }

    /// A topic's configuration overrides, if the caller may describe them.
    pub fn configs_of(&self, topic: &Topic) -> Option<&OrdMap<String, String>> {
        if !self.may_with_topic(topic.name.as_str(), Operation::DescribeConfigs) {
            return None;
        }
        self.image.configs.get(&ConfigResource::Topic(topic.name.clone()))
    }

    /// The number of in-sync replicas that a write with acks=all needs.
    pub fn min_insync_replicas(&self, topic: &Topic, partition: &PartitionRegistration) -> usize {
        metadata::configs::min_insync_replicas(&self.image, &topic.name, partition)
    }

    /// Whether the topic belongs to a coordinator or holds the audit events.
    pub fn is_internal(&self, topic: &Topic) -> bool {
        self.image.is_internal(topic)
    }

    /// Whether new audit events go to the topic. `None` unless it is the audit topic.
    pub fn audit_enabled(&self, topic: &Topic) -> Option<bool> {
        use metadata::configs::audit_topic::{is_enabled, is_named};
        is_named(&self.image, topic.name.as_str()).then(|| is_enabled(&self.image))
    }

    /// Whether nobody has chosen the topic's replication factor.
    pub fn follows_default_factor(&self, topic: &Topic) -> bool {
        self.image.follows_default_factor(topic)
    }

    /// Whether the topic is a read-only copy that a mirror link fills.
    pub fn is_mirror(&self, topic: &Topic) -> bool {
        self.image.mirrors.unpromoted(topic.id).is_some()
    }

    /// Whether an operation is allowed on a topic name, whether or not the topic exists. Writes no audit line.
    pub fn may_with_topic(&self, name: &str, operation: Operation) -> bool {
        let resource = of(ResourceType::Topic, name);
        self.caller_authorizer.may(&self.image, operation, resource)
    }

    /// Whether an operation is allowed on a resource of any type.
    pub(crate) fn may(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.caller_authorizer
            .may(&self.image, operation, of(resource_type, name))
    }

    /// Whether an operation is allowed on a group.
    pub fn may_with_group(&self, group: &str, operation: Operation) -> bool {
        let resource = of(ResourceType::Group, group);
        self.caller_authorizer.may(&self.image, operation, resource)
    }

    /// Like [`Self::may_with_group`], but `allow.everyone.if.no.acl.found` allows nothing.
    pub(super) fn is_granted_on_group(&self, group: &str, operation: Operation) -> bool {
        let resource = of(ResourceType::Group, group);
        self.caller_authorizer.passes(&self.image, |authorizer, client| {
            authorizer.grants(&self.image.acls, client, operation, resource)
        })
    }

    /// Whether [`Self::is_granted_on_group`] holds for at least one name that begins with `prefix`.
    pub(super) fn is_granted_on_some_group(&self, prefix: &str, operation: Operation) -> bool {
        let prefix = of(ResourceType::Group, prefix);
        self.caller_authorizer.passes(&self.image, |authorizer, client| {
            authorizer.grants_some_name(&self.image.acls, client, operation, prefix)
        })
    }

    /// Reports that an operation on a group was denied.
    pub(super) fn refuse_group(&self, group: &str, operation: Operation) {
        let resource = of(ResourceType::Group, group);
        self.caller_authorizer.refuse(&self.image, operation, resource);
    }

    /// Reports that an operation on the cluster was denied.
    pub(super) fn refuse_cluster(&self, operation: Operation) -> ErrorCode {
        self.caller_authorizer.refuse(&self.image, operation, THE_CLUSTER)
    }

    /// Whether an operation is allowed on a transactional id.
    pub(crate) fn may_with_transactional_id(&self, id: &str, operation: Operation) -> bool {
        let resource = of(ResourceType::TransactionalId, id);
        self.caller_authorizer.may(&self.image, operation, resource)
    }

    /// Whether an operation is allowed on the cluster.
    pub fn may_with_cluster(&self, operation: Operation) -> bool {
        self.caller_authorizer.may(&self.image, operation, THE_CLUSTER)
    }

    /// The broker list, which every client may see.
    pub fn nodes(&self) -> ClusterNodesView<'_> {
        ClusterNodesView(&self.image)
    }

    /// The complete metadata image, not filtered by ACLs, including all topics and their configurations.
    pub fn whole(&self, _: AuthorizationGrant) -> &Arc<ClusterImage> {
        &self.image
    }
}

/// The cluster's brokers, id and feature levels, without any topic data.
#[derive(Clone, Copy, Debug)]
pub struct ClusterNodesView<'a>(&'a ClusterImage);

impl<'a> ClusterNodesView<'a> {
    /// The broker of this id, fenced or not.
    pub fn get(self, id: BrokerId) -> Option<&'a Arc<BrokerRegistration>> {
        self.0.brokers.get(&id)
    }

    /// Every registered broker.
    pub fn all(self) -> impl Iterator<Item = &'a Arc<BrokerRegistration>> {
        self.0.brokers.values()
    }

    /// The unfenced brokers.
    pub fn live(self) -> impl Iterator<Item = &'a Arc<BrokerRegistration>> {
        self.0.live_brokers()
    }

    /// Whether a broker's replica of the partition is offline.
    pub fn is_replica_offline(self, partition: &PartitionRegistration, broker: BrokerId) -> bool {
        self.0.is_replica_offline(partition, broker)
    }

    /// The last leader of a partition that has none.
    pub fn last_leader(self, tp: protocol::TopicPartition) -> Option<BrokerId> {
        let last = self.0.elections.get(&tp)?.last_leader?;
        self.0.partition(tp)?.leader.is_none().then_some(last)
    }

    /// The cluster id, once it is known.
    pub fn cluster_id(self) -> Option<&'a protocol::ClusterId> {
        self.0.cluster_id.as_ref()
    }

    /// The finalized feature levels, and the metadata log offset at which they were read.
    pub fn features(
        self,
    ) -> (
        Option<protocol::Offset>,
        impl Iterator<Item = (&'a String, &'a i16)>,
    ) {
        (self.0.offset, self.0.features.iter())
    }
}

impl AuthorizedMetadataView {
    /// Creates a view of a metadata image without an authorizer, for tests.
    pub fn open(image: ClusterImage) -> Self {
        let connection = crate::clients::caller::ClientConnection {
            listener: Arc::from("PLAINTEXT"),
            address: ([127, 0, 0, 1], 1).into(),
            identity: CallerIdentity::Client(security::Principal::anonymous()),
            mechanism: None,
            group_source: security::GroupSource::default(),
            software: Arc::default(),
        };
        let caller = Caller {
            connection: Arc::new(connection),
            client_id: kafka_protocol::protocol::StrBytes::default(),
            quota_policy: crate::clients::caller::QuotaViolationPolicy::Reject,
        };
        let caller_authorizer = CallerAuthorizer {
            authorizer: NodeAuthorizer::of_broker(BrokerId(0), None),
            caller,
            missing_permission: None,
        };
        let image = Arc::new(image);
        Self {
            image,
            caller_authorizer,
        }
    }
}
