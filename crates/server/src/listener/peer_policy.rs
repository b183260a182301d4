//! Decides who may call the node services of a listener.
//!
//! | Authentication | A node is |
//! |---|---|
//! | none | anyone, unless `anonymous_nodes` requires ClusterAction |
//! | node certificates | the holder of a certificate with a node URI |
//! | client certificates, SASL | an authenticated principal with ClusterAction on the cluster |
//!
//! A broker's listener also applies the rules of `node_calls`.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use metadata::ClusterImage;
use metadata::configs::stored::{ReadBy, no_acl_policy};
use protocol::{IncarnationId, Offset};
use security::acl::{
    AclResource, AclSubject, AuthorizationDecision, Authorizer, CLUSTER, NoAclPolicy, Operation, ResourceType,
};
use security::node::{InterNodeLoginVerifier, InterNodeSaslCredentials};
use security::sasl::PasswordCheckResult;
use security::scram::ScramCredentials;
use security::{Principal, Secret};
use tokio::sync::{Semaphore, watch};
use tonic::Status;
use transport::{InterNodeListenerSecurity, NodeAuthentication, PeerCertificateIdentity};

use super::anonymous_nodes::APPEND_ENTRIES;
use super::node_calls::{CallerKind, DIAGNOSIS, NodeCallRights, is_broker};
use super::{ControllerListenerAccess, MetadataImageSource, Peer};
use crate::login_failures::LoginFailures;

/// What the policy of an inter-broker listener knows in addition to that of a controller listener.
#[derive(Debug)]
pub struct BrokerListenerAccess {
    /// Whether the listener also serves clients.
    pub serves_clients: bool,
    /// `super.users`, which applies here even without an authorizer.
    pub super_users: Vec<Principal>,
    /// The process of the controller with which this broker registered last.
    pub controller: watch::Receiver<Option<IncarnationId>>,
}

/// Decides which peers may call a listener's inter-node gRPC services, such as replication and the controller's.
#[derive(Debug)]
pub struct InterNodeAccessPolicy {
    pub(super) listener: InterNodeListenerSecurity,
    authorizer: Option<Arc<Authorizer>>,
    broker: Option<BrokerListenerAccess>,
    controller: Option<ControllerListenerAccess>,
    images: Option<Box<dyn MetadataImageSource>>,
    /// The SCRAM users that are accepted during startup, and the offset that the metadata image must reach before its
    /// users replace them.
    startup_users: (ScramCredentials, Option<Offset>),
    failures: LoginFailures,
    /// Limits password hashing for SASL logins by cluster nodes, so that a flood of logins occupies only one core.
    login_hashing: Arc<Semaphore>,
    /// Limits password hashing for HTTP Basic requests to one core. It is separate from the limit for logins by cluster
    /// nodes, so that these requests cannot queue ahead of them.
    basic_hashing: Arc<Semaphore>,
}

/// Why a peer may not call the gRPC services that are reserved for cluster nodes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InterNodeAccessError {
    #[error("this listener requires TLS: set security.protocol to SSL or SASL_SSL")]
    NoTls,
    #[error("this port requires a node certificate from the cluster's CA")]
    NoNodeCertificate,
    #[error("this listener requires a client certificate")]
    NoCertificate,
    #[error("this listener requires a SASL login")]
    NoLogin,
    #[error(
        "{0} is not allowed ClusterAction on the cluster: add the nodes' principals to super.users on every node"
    )]
    ClusterActionDenied(Principal),
    #[error(
        "{0} is not a registered node, and this listener also serves clients: if the caller is a controller or \
         `ottla quorum recover`, give it a principal that is in this broker's super.users and has no default password"
    )]
    NotNode(Principal),
}

impl InterNodeAccessError {
    /// Converts the denial to a response. Its gRPC status is never FAILED_PRECONDITION, because a controller that
    /// receives that code considers the probed node dead.
    pub(super) fn into_response(self, is_grpc: bool) -> Response<Body> {
        let text = self.to_string();
        match (is_grpc, self) {
            (true, Self::ClusterActionDenied(_) | Self::NotNode(_)) => {
                Status::permission_denied(text).into_http()
            }
            (true, _) => Status::unauthenticated(text).into_http(),
            (false, Self::ClusterActionDenied(_) | Self::NotNode(_)) => {
                (StatusCode::FORBIDDEN, text + "\n").into_response()
            }
            (false, Self::NoLogin) => {
                let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"ottla\"")];
                (StatusCode::UNAUTHORIZED, challenge, text + "\n").into_response()
            }
            (false, _) => (StatusCode::UNAUTHORIZED, text + "\n").into_response(),
        }
    }
}

impl InterNodeAccessPolicy {
    /// Creates a policy that uses only the static configuration, without the users and ACLs in the cluster's metadata.
    pub fn new(listener: InterNodeListenerSecurity, authorizer: Option<Arc<Authorizer>>) -> Self {
        Self {
            listener,
            authorizer,
            broker: None,
            controller: None,
            images: None,
            startup_users: (ScramCredentials::new(), None),
            failures: LoginFailures::default(),
            login_hashing: Arc::new(Semaphore::new(1)),
            basic_hashing: Arc::new(Semaphore::new(1)),
        }
    }

    /// Makes this the policy of an inter-broker listener.
    #[must_use]
    pub fn of_broker(mut self, access: BrokerListenerAccess) -> Self {
        self.broker = Some(access);
        self
    }

    /// Makes this the policy of a running controller's listener, which must be unauthenticated.
    #[must_use]
    pub fn of_controller(mut self, access: ControllerListenerAccess) -> Self {
        self.controller = Some(access);
        self
    }

    /// Takes users and ACLs from the cluster's metadata.
    #[must_use]
    pub fn following(mut self, images: impl MetadataImageSource) -> Self {
        self.images = Some(Box::new(images));
        self
    }

    /// Accepts logins of `users` during startup: until the cluster's metadata is available and, if `offset` is given,
    /// has reached that offset.
    #[must_use]
    pub fn with_startup_users(mut self, users: ScramCredentials, offset: Option<Offset>) -> Self {
        self.startup_users = (users, offset);
        self
    }

    /// Checks that `peer` may call the gRPC method at `path`. `login` is its SASL principal, and `process` is the
    /// incarnation whose secret it sent.
    pub(super) fn check_call(
        &self,
        peer: &Peer,
        login: Option<&Principal>,
        process: Option<IncarnationId>,
        path: &str,
    ) -> Result<NodeCallRights, InterNodeAccessError> {
        let is_own = self
            .controller
            .as_ref()
            .is_some_and(|controller| controller.is_own_process(process));
        if is_own || self.is_exempt(path) {
            self.authenticate(peer, login)?;
        } else {
            self.check_node(peer, login)?;
        }
        let Some(broker) = &self.broker else {
            return Ok(CallerKind::Trusted.rights(true));
        };
        let principal = login.unwrap_or(&peer.principal);
        let kind = self.classify(broker, peer, principal, process);
        if broker.serves_clients && !kind.may_call(path, self.authorizer.is_some()) {
            return Err(InterNodeAccessError::NotNode(principal.clone()));
        }
        // Every SASL listener may accept the cluster's users.
        let mut rights = kind.rights(!broker.serves_clients && self.users().is_none());
        rights.forwards_for_clients |= !broker.serves_clients && DIAGNOSIS.contains(&path);
        Ok(rights)
    }

    /// Rejects a call on a connection whose SASL user has been removed since its login. The cluster's own processes are
    /// exempt, so that a removal cannot cut them off. Controllers prove no process to each other, so Raft is exempt too.
    pub(super) fn check_user_exists(
        &self,
        login: Option<&Principal>,
        process: Option<IncarnationId>,
        path: &str,
    ) -> Result<(), InterNodeAccessError> {
        let (Some(login), Some(users), Some(image)) = (login, self.users(), self.image()) else {
            return Ok(());
        };
        let is_controller =
            |broker: &BrokerListenerAccess| process.is_some() && process == *broker.controller.borrow();
        let is_allowed = users.has_password(&self.cluster_users(), login)
            || is_broker(&image, process)
            || self
                .broker
                .as_ref()
                .map_or_else(|| path.starts_with("/ottla.v1.Raft/"), is_controller);
        is_allowed.then_some(()).ok_or(InterNodeAccessError::NoLogin)
    }

    /// Whether an unauthenticated controller listener serves `path` regardless of the ACLs now.
    pub(super) fn is_exempt(&self, path: &str) -> bool {
        self.controller
            .as_ref()
            .is_some_and(|controller| controller.is_exempt(path))
    }

    /// Records an admitted call. [`Self::check_call`] cannot, because it also checks idle connections.
    pub(super) fn note_call(&self, peer: &Peer, path: &str) {
        if let Some(controller) = &self.controller
            && path == APPEND_ENTRIES
            && self.check_node(peer, None).is_ok()
        {
            controller.note_leader();
        }
    }

    fn classify(
        &self,
        broker: &BrokerListenerAccess,
        peer: &Peer,
        principal: &Principal,
        process: Option<IncarnationId>,
    ) -> CallerKind {
        let is_controller = process.is_some() && process == *broker.controller.borrow();
        if is_controller || self.image().is_some_and(|image| is_broker(&image, process)) {
            return CallerKind::Member;
        }
        let own_login = self.users().and_then(|users| users.own_login(principal));
        if own_login.is_some_and(InterNodeSaslCredentials::has_published_password) {
            return CallerKind::Client;
        }
        let is_certified = self.listener.has_node_certificate()
            && matches!(peer.membership, PeerCertificateIdentity::Node(_));
        if is_certified || broker.super_users.contains(principal) {
            CallerKind::Trusted
        } else if !self.is_allowed(principal, peer.address, Operation::ClusterAction) {
            CallerKind::Client
        } else if own_login.is_some() || self.is_own_certificate(principal) {
            CallerKind::NodePrincipal
        } else if self.users().is_none() && self.is_allowed(principal, peer.address, Operation::Alter) {
            CallerKind::Administrator
        } else {
            CallerKind::Replicator
        }
    }

    /// Checks that `peer` has the credentials that the listener requires of nodes. `login` is its SASL principal.
    pub(super) fn check_node(
        &self,
        peer: &Peer,
        login: Option<&Principal>,
    ) -> Result<(), InterNodeAccessError> {
        match (&self.listener.authentication, peer.membership) {
            (NodeAuthentication::NodeCertificate, PeerCertificateIdentity::Node(_)) => return Ok(()),
            (NodeAuthentication::NodeCertificate, _) => return Err(InterNodeAccessError::NoNodeCertificate),
            _ => {}
        }
        let anonymous = || {
            let (controller, image) = (self.controller.as_ref()?, self.image()?);
            controller.needs_acl(peer, &image).then_some(&peer.principal)
        };
        match self.authenticate(peer, login)?.or_else(anonymous) {
            Some(principal) if !self.is_allowed(principal, peer.address, Operation::ClusterAction) => {
                Err(InterNodeAccessError::ClusterActionDenied(principal.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Checks the TLS session of a Kafka client on the controller listener. Its SASL login follows in Kafka's protocol.
    pub(super) fn check_admin_client(&self, peer: &Peer) -> Result<(), InterNodeAccessError> {
        // The cluster's CA also signs clients' certificates, whose holders may need a login on every other listener.
        if self.listener.has_node_certificate() && !self.is_administrator(peer) {
            return self.check_node(peer, None);
        }
        match self.authenticate(peer, None) {
            Ok(_) | Err(InterNodeAccessError::NoLogin) => Ok(()),
            Err(denial) => Err(denial),
        }
    }

    /// Whether `peer` has Alter on the cluster for another reason than a missing authorizer or missing ACLs.
    fn is_administrator(&self, peer: &Peer) -> bool {
        self.authorizer.as_ref().is_some_and(|authorizer| {
            authorizer.super_users.contains(&peer.principal)
                || (self.without_acl(authorizer) == NoAclPolicy::Reject
                    && self.is_allowed(&peer.principal, peer.address, Operation::Alter))
        })
    }

    /// Returns the principal of `peer`, or `None` if the listener does not authenticate. `/metrics` requires only this
    /// authentication, not authorization as a node.
    pub(super) fn authenticate<'a>(
        &self,
        peer: &'a Peer,
        login: Option<&'a Principal>,
    ) -> Result<Option<&'a Principal>, InterNodeAccessError> {
        match &self.listener.authentication {
            NodeAuthentication::Migrating => Ok(None),
            _ if self.lacks_tls(peer) => Err(InterNodeAccessError::NoTls),
            NodeAuthentication::None => Ok(None),
            NodeAuthentication::Sasl(_) => login.map(Some).ok_or(InterNodeAccessError::NoLogin),
            _ if peer.has_certificate() => Ok(Some(&peer.principal)),
            _ => Err(InterNodeAccessError::NoCertificate),
        }
    }

    /// Whether this is a plaintext connection to a TLS listener. Such connections are accepted only for health checks.
    pub(super) fn lacks_tls(&self, peer: &Peer) -> bool {
        self.listener.tls.is_some() && peer.membership == PeerCertificateIdentity::Plain
    }

    /// Whether `principal` may perform `operation` on the cluster.
    fn is_allowed(&self, principal: &Principal, address: SocketAddr, operation: Operation) -> bool {
        let Some(authorizer) = &self.authorizer else {
            return true;
        };
        let own_login = self.users().and_then(|users| users.own_login(principal));
        if authorizer.super_users.contains(principal) || own_login.is_some_and(|login| login.is_generated) {
            return true;
        }
        let Some(image) = self.image() else {
            // The ACLs arrive over these connections. Until then, a node trusts only its own principal.
            return own_login.is_some() || self.is_own_certificate(principal);
        };
        let client = AclSubject {
            principal,
            groups: &security::Groups::None,
            address: address.ip(),
        };
        let cluster = AclResource {
            resource_type: ResourceType::Cluster,
            name: CLUSTER,
        };
        match authorizer.decide(&image.acls, client, operation, cluster) {
            AuthorizationDecision::NoAcl(_) => self.without_acl(authorizer) == NoAclPolicy::Allow,
            decision => decision.is_allowed(),
        }
    }

    /// The stricter of the cluster's and the file's `allow.everyone.if.no.acl.found`. If nodes depend on that key, its removal
    /// then fails at the first restart. At the last one it would cut all nodes off, and they could not store the old value again.
    ///
    /// The super users stay those of the file, because a node must be able to admit the nodes from which it gets the metadata.
    fn without_acl(&self, own: &Authorizer) -> NoAclPolicy {
        if own.without_acl == NoAclPolicy::Reject {
            return NoAclPolicy::Reject;
        }
        let role = if self.broker.is_some() {
            ReadBy::Brokers
        } else {
            ReadBy::Controllers
        };
        self.image().map_or(own.without_acl, |image| {
            no_acl_policy(&image, role, own.without_acl)
        })
    }

    fn is_own_certificate(&self, principal: &Principal) -> bool {
        let tls = self.listener.tls.as_ref().filter(|_| self.users().is_none());
        tls.and_then(|tls| tls.principal(&tls.certificate())).as_ref() == Some(principal)
    }

    /// The cluster's metadata, once there is any.
    fn image(&self) -> Option<Arc<ClusterImage>> {
        let image = self.images.as_ref().map(|images| images.current());
        image.filter(|image| image.cluster_id.is_some())
    }

    /// The listener's users, if it uses SASL.
    pub(super) fn users(&self) -> Option<&Arc<InterNodeLoginVerifier>> {
        match &self.listener.authentication {
            NodeAuthentication::Sasl(users) => Some(users),
            _ => None,
        }
    }

    pub(super) fn cluster_users(&self) -> ScramCredentials {
        let (users, offset) = &self.startup_users;
        let current = self.image().filter(|image| image.offset >= *offset);
        current.map_or_else(|| users.clone(), |image| image.scram_credentials.clone())
    }

    /// Runs the password check of a node's login on a blocking thread.
    pub(super) async fn hash(&self, check: impl FnOnce(&ScramCredentials) -> bool + Send + 'static) -> bool {
        self.hash_within(&self.login_hashing, check).await
    }

    async fn hash_within(
        &self,
        limit: &Arc<Semaphore>,
        check: impl FnOnce(&ScramCredentials) -> bool + Send + 'static,
    ) -> bool {
        let turn = Arc::clone(limit).acquire_owned().await;
        let cluster = self.cluster_users();
        let checked = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            check(&cluster)
        });
        checked.await.unwrap_or(false)
    }

    /// Delays the response to a failed login, to slow down guessing.
    pub(super) async fn delay_failure(&self, users: &InterNodeLoginVerifier, address: IpAddr) {
        let delay = users.settings().failure_delay;
        tokio::time::sleep(self.failures.note(address, delay, Instant::now())).await;
    }

    /// The principal of a request with Basic authorization, as monitoring systems and tools send it.
    pub(super) async fn basic_login(
        &self,
        peer: &Peer,
        authorization: Option<&HeaderValue>,
    ) -> Option<Principal> {
        let users = self.users().filter(|_| !self.lacks_tls(peer))?;
        let (user, password) = parse_basic(authorization?)?;
        let (principal, checking) = (Principal::user(&user), Arc::clone(users));
        let check = move |cluster: &ScramCredentials| {
            checking
                .settings()
                .check_basic_password(cluster, &user, &password)
                == PasswordCheckResult::Correct
        };
        if self.hash_within(&self.basic_hashing, check).await {
            return Some(principal);
        }
        self.delay_failure(users, peer.address.ip()).await;
        None
    }
}

fn parse_basic(authorization: &HeaderValue) -> Option<(String, Secret)> {
    let (scheme, encoded) = authorization.to_str().ok()?.split_once(' ')?;
    let text = String::from_utf8(BASE64.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    // HMAC ignores trailing NULs.
    let is_valid = scheme.eq_ignore_ascii_case("basic") && !password.is_empty() && !text.contains('\0');
    is_valid.then(|| (user.to_owned(), Secret::new(password)))
}

/// Warns if the inter-node services at `address` can be reached from other machines without authentication.
pub fn warn_of_exposure(listener: &InterNodeListenerSecurity, address: SocketAddr) {
    if !listener.is_authenticated() && !address.ip().is_loopback() {
        tracing::warn!(
            %address,
            "the internal port is unauthenticated and reachable from other machines: keep this inter-broker or \
             controller listener behind a firewall, or give the nodes certificates or SASL logins (docs/traffic-between-nodes.md)"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol::{BrokerId, ClusterId};
    use security::node::{InterNodeSaslCredentials, listener_settings};

    use super::*;

    #[derive(Debug)]
    struct Fixed(Arc<ClusterImage>);

    impl MetadataImageSource for Fixed {
        fn current(&self) -> Arc<ClusterImage> {
            Arc::clone(&self.0)
        }
    }

    fn policy(authentication: NodeAuthentication, without_acl: Option<NoAclPolicy>) -> InterNodeAccessPolicy {
        let authorizer = without_acl.map(|without_acl| Authorizer {
            super_users: [Principal::user("admin")].into(),
            without_acl,
        });
        let listener = InterNodeListenerSecurity {
            tls: None,
            authentication,
        };
        InterNodeAccessPolicy::new(listener, authorizer.map(Arc::new))
    }

    fn peer(membership: PeerCertificateIdentity, user: &str) -> Peer {
        Peer {
            address: ([10, 0, 0, 1], 1).into(),
            principal: Principal::user(user),
            membership,
        }
    }

    #[test]
    fn certificates_determine_node_access() {
        use NodeAuthentication as By;
        use PeerCertificateIdentity::{Guest, NoCertificate, Plain};
        let node = PeerCertificateIdentity::Node(BrokerId(1));
        for (authentication, membership, user, is_node) in [
            (By::None, Plain, "ANONYMOUS", true),
            (By::Migrating, Plain, "ANONYMOUS", true),
            (By::NodeCertificate, node, "alice", true),
            (By::NodeCertificate, Guest, "admin", false),
            (By::NodeCertificate, Plain, "ANONYMOUS", false),
            (By::ClientCertificate, Guest, "admin", true),
            (By::ClientCertificate, Guest, "alice", false),
            (By::ClientCertificate, node, "alice", false),
            (By::ClientCertificate, NoCertificate, "admin", false),
        ] {
            let policy = policy(authentication.clone(), Some(NoAclPolicy::Reject));
            let result = policy.check_node(&peer(membership, user), None);
            assert_eq!(
                result.is_ok(),
                is_node,
                "{authentication:?} {membership:?} {user}"
            );
        }
    }

    #[test]
    fn a_login_needs_cluster_action_and_missing_metadata_grants_nothing() {
        let own = InterNodeSaslCredentials {
            user: "own".to_owned(),
            is_generated: false,
            ..InterNodeSaslCredentials::generate()
        };
        let users = InterNodeLoginVerifier::new(listener_settings(Vec::new(), None, Duration::ZERO), [own]);
        let sasl = NodeAuthentication::Sasl(Arc::new(users));
        let peer = peer(PeerCertificateIdentity::Guest, "admin");
        let nodes = |without_acl, has_metadata: bool| {
            let mut image = ClusterImage::default();
            image.cluster_id = has_metadata.then(|| ClusterId::new("test").expect("valid"));
            let policy = policy(sasl.clone(), without_acl).following(Fixed(Arc::new(image)));
            assert_eq!(policy.check_node(&peer, None), Err(InterNodeAccessError::NoLogin));
            let is_node = |user: &&str| policy.check_node(&peer, Some(&Principal::user(user))).is_ok();
            ["admin", "own", "alice"]
                .into_iter()
                .filter(is_node)
                .collect::<Vec<_>>()
        };
        assert_eq!(nodes(None, false), ["admin", "own", "alice"]);
        assert_eq!(nodes(Some(NoAclPolicy::Allow), false), ["admin", "own"]);
        assert_eq!(nodes(Some(NoAclPolicy::Allow), true), ["admin", "own", "alice"]);
        assert_eq!(nodes(Some(NoAclPolicy::Reject), true), ["admin"]);
    }

    #[test]
    fn a_node_without_an_acl_needs_the_consent_of_both_the_file_and_the_cluster() {
        use NoAclPolicy::{Allow, Reject};
        let is_node = |(own, stored): (NoAclPolicy, bool)| {
            let record = |prefix: &str, key: &str, value: &str| {
                let (name, line) = (format!("ottla.stored.{prefix}{key}"), format!("{key}={value}"));
                metadata::records::config_record(
                    &metadata::ConfigResource::ClusterDefault,
                    &name,
                    Some(&line),
                )
            };
            let records = [
                record("", "authorizer.class.name", "A"),
                record("controller.", "authorizer.class.name", "A"),
                record(
                    "controller.",
                    "allow.everyone.if.no.acl.found",
                    &stored.to_string(),
                ),
            ];
            let mut image = ClusterImage::default().speculate(&records).expect("valid");
            image.cluster_id = Some(ClusterId::new("test").expect("valid"));
            let policy =
                policy(NodeAuthentication::ClientCertificate, Some(own)).following(Fixed(Arc::new(image)));
            policy
                .check_node(&peer(PeerCertificateIdentity::Guest, "node"), None)
                .is_ok()
        };
        assert_eq!(
            [(Allow, true), (Allow, false), (Reject, true)].map(is_node),
            [true, false, false]
        );
    }

    #[test]
    fn a_removed_user_loses_its_calls_unless_it_is_a_node() {
        let own = InterNodeSaslCredentials {
            user: "own".to_owned(),
            ..InterNodeSaslCredentials::generate()
        };
        let in_file = Some([("file".to_owned(), Secret::new("secret"))].into());
        let users =
            InterNodeLoginVerifier::new(listener_settings(Vec::new(), in_file, Duration::ZERO), [own]);
        let (mut image, mechanism) = (ClusterImage::default(), security::scram::ScramMechanism::Sha512);
        image.cluster_id = Some(ClusterId::new("test").expect("valid"));
        let credential = security::scram::ScramCredential::decoy(mechanism, "stored", None);
        image
            .scram_credentials
            .insert(("stored".to_owned(), mechanism), credential);
        let policy =
            policy(NodeAuthentication::Sasl(Arc::new(users)), None).following(Fixed(Arc::new(image)));
        let admits = |user, path| {
            policy
                .check_user_exists(Some(&Principal::user(user)), None, path)
                .is_ok()
        };
        for (user, expected) in [
            ("own", true),
            ("file", true),
            ("stored", true),
            ("removed", false),
        ] {
            assert_eq!(
                admits(user, "/ottla.v1.Controller/CreateAcls"),
                expected,
                "{user}"
            );
            assert!(admits(user, APPEND_ENTRIES));
        }
    }

    #[test]
    fn a_denial_is_not_mistaken_for_a_dead_node() {
        let response = InterNodeAccessError::NoNodeCertificate.into_response(true);
        let code = Status::from_header_map(response.headers())
            .expect("a status")
            .code();
        assert_eq!(code, tonic::Code::Unauthenticated);
    }

    #[tokio::test]
    async fn a_login_does_not_wait_for_basic_requests() {
        let policy = policy(NodeAuthentication::None, None);
        let _busy = policy.basic_hashing.acquire().await.expect("open");
        assert!(policy.hash(|_| true).await);
    }

    #[test]
    fn a_client_certificate_alone_does_not_open_a_controller() {
        use PeerCertificateIdentity::{Guest, NoCertificate, Node};
        for without_acl in [None, Some(NoAclPolicy::Allow), Some(NoAclPolicy::Reject)] {
            let mut image = ClusterImage::default();
            image.cluster_id = Some(ClusterId::new("test").expect("valid"));
            let policy =
                policy(NodeAuthentication::NodeCertificate, without_acl).following(Fixed(Arc::new(image)));
            let admits = |membership, user| policy.check_admin_client(&peer(membership, user)).is_ok();
            assert!(admits(Node(BrokerId(1)), "node"));
            assert!(!admits(Guest, "alice") && !admits(NoCertificate, "admin"));
            assert_eq!(admits(Guest, "admin"), without_acl.is_some());
        }
    }

    #[test]
    fn a_broker_without_metadata_is_diagnosed_through_its_internal_port() {
        let forwards = |serves_clients, method: &str| {
            let policy =
                policy(NodeAuthentication::None, Some(NoAclPolicy::Reject)).of_broker(BrokerListenerAccess {
                    serves_clients,
                    super_users: Vec::new(),
                    controller: watch::channel(None).1,
                });
            let peer = peer(PeerCertificateIdentity::Plain, "ANONYMOUS");
            let rights = policy.check_call(&peer, None, None, &format!("/ottla.v1.Admin/{method}"));
            rights.is_ok_and(|rights| rights.forwards_for_clients)
        };
        assert!(forwards(false, "DiagnoseBroker") && forwards(false, "DescribeBroker"));
        assert!(!forwards(false, "AddAcls") && !forwards(true, "DiagnoseBroker"));
    }
}
