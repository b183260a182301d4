//! Stops a broker that has lost contact with the controllers from serving on its old ACLs and users.
//!
//! Leaders and coordinators trust the broker that relays a request, so the check is at the client port. Rejections are retriable:
//! a Kafka connection is closed, and HTTP and gRPC get UNAVAILABLE. Callers whose login and rights come from the configuration
//! alone are not affected, and super users can still diagnose the outage.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use security::Principal;
use tonic::Status;

use super::{CredentialVerifier, interrupt};
use broker::control_plane::session::MetadataImageStore;
use broker::node_authorizer::NodeAuthorizer;
use broker::serving_node::ServingNode;

/// Paths that describe only this process. Monitoring needs them most during an outage.
const LOCAL: [&str; 5] = ["/", "/livez", "/readyz", "/metrics", "/api/session"];
const LOCAL_PREFIXES: [&str; 3] = ["/console/", "/grpc.health.", "/grpc.reflection."];
/// The methods of `ottla.v1.Admin` that diagnose an outage. They change nothing and return no records.
const DIAGNOSIS: [&str; 10] = [
    "AdminDescribeBalance",
    "AdminDescribeQuorum",
    "DescribeBroker",
    "DescribeCluster",
    "DescribeFeatures",
    "DescribeHealth",
    "DescribeTopics",
    "DiagnoseBroker",
    "ListBrokers",
    "ListTopics",
];

/// The broker's metadata is stale, so it cannot tell whether a caller still has access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this broker has no contact with the controllers, so its ACLs and users may be out of date: retry, use another broker, \
     or run `ottla doctor` as a super user"
)]
pub struct StaleMetadataError;

impl From<StaleMetadataError> for Status {
    fn from(error: StaleMetadataError) -> Self {
        Self::unavailable(error.to_string())
    }
}

/// The status for a failed login while the metadata is stale. It does not advise connecting as a super user, because
/// that would not help this caller.
pub(super) fn unverifiable_login(images: &MetadataImageStore) -> Status {
    Status::unavailable(if images.current().offset.is_none() {
        "this broker has had no contact with the controllers since it started, so it knows none of the cluster's users: check \
         that a majority of the controllers is running and reachable, use another broker, or log in with a certificate, a \
         token or a user of plain.sasl.jaas.config"
    } else {
        "the login failed, but this broker has no contact with the controllers, so its users may be out of date: check the \
         credentials, retry, or use another broker"
    })
}

/// Rejects requests on one listener while the metadata that they depend on is stale.
#[derive(Clone, Debug)]
pub struct StaleMetadataGuard {
    images: MetadataImageStore,
    authorizer: Arc<NodeAuthorizer>,
    uses_cluster_users: bool,
}

impl StaleMetadataGuard {
    /// Creates a listener's guard, which rejects requests while the broker's ACLs and users may be out of date.
    /// `verifier` is the listener's credential verifier if it uses SASL.
    pub fn new(node: &ServingNode, verifier: Option<&CredentialVerifier>) -> Self {
        Self {
            images: node.images().clone(),
            authorizer: Arc::clone(node.node_authorizer()),
            uses_cluster_users: verifier.is_some_and(|verifier| verifier.settings().uses_cluster_users()),
        }
    }

    /// Fails if logins depend on metadata that is stale. It is called before a Kafka login, because clients treat a
    /// failed login as fatal.
    pub fn check_login(&self) -> Result<(), StaleMetadataError> {
        self.check_if(self.uses_cluster_users)
    }

    /// Fails if a Kafka request by `principal` depends on users or ACLs in stale metadata.
    pub fn check(&self, principal: &Principal) -> Result<(), StaleMetadataError> {
        self.check_if(self.uses_cluster_users || self.uses_acls(principal))
    }

    /// Checks every request to `router`, and ends its streams when the metadata becomes stale.
    pub fn protect(self, router: Router) -> Router {
        if !self.authorizer.is_configured() && !self.uses_cluster_users {
            return router;
        }
        router.layer(from_fn_with_state(self, guard))
    }

    fn check_if(&self, needs_metadata: bool) -> Result<(), StaleMetadataError> {
        if needs_metadata && self.images.has_access_expired() {
            return Err(StaleMetadataError);
        }
        Ok(())
    }

    fn uses_acls(&self, principal: &Principal) -> bool {
        let authorizer = self.authorizer.at(&self.images.current());
        authorizer.is_some_and(|authorizer| !authorizer.super_users.contains(principal))
    }

    /// Whether a request for `path` must be rejected while the metadata is stale. Only listed paths are exempt, so that
    /// a new method or another spelling of a path is checked by default.
    fn needs_current_metadata(&self, principal: &Principal, path: &str) -> bool {
        let method = path
            .strip_prefix("/api")
            .unwrap_or(path)
            .strip_prefix("/ottla.v1.Admin/");
        if LOCAL.contains(&path)
            || LOCAL_PREFIXES.iter().any(|prefix| path.starts_with(prefix))
            || method == Some("DescribeListener")
        {
            return false;
        }
        let is_diagnosis = method.is_some_and(|method| DIAGNOSIS.contains(&method));
        self.uses_acls(principal) || (self.uses_cluster_users && !is_diagnosis)
    }
}

async fn guard(State(guard): State<StaleMetadataGuard>, request: Request, next: Next) -> Response {
    let principal = request.extensions().get::<Principal>().cloned();
    let principal = principal.unwrap_or_else(Principal::anonymous);
    if !guard.needs_current_metadata(&principal, request.uri().path()) {
        return next.run(request).await;
    }
    if guard.images.has_access_expired() {
        return interrupt::rejection(request.headers(), StaleMetadataError.into());
    }
    let stale = async move {
        guard.images.until_access_expires().await;
        StaleMetadataError.into()
    };
    interrupt::serve_until(request, next, stale).await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol::{BrokerId, Offset};
    use security::acl::{Authorizer, NoAclPolicy};
    use tokio::time::Instant;

    use super::*;

    fn guard(has_authorizer: bool, uses_cluster_users: bool) -> StaleMetadataGuard {
        let authorizer = Authorizer {
            super_users: [Principal::user("admin")].into(),
            without_acl: NoAclPolicy::Allow,
        };
        StaleMetadataGuard {
            images: MetadataImageStore::new(),
            authorizer: NodeAuthorizer::of_broker(BrokerId(1), has_authorizer.then(|| Arc::new(authorizer))),
            uses_cluster_users,
        }
    }

    #[test]
    fn only_access_that_depends_on_metadata_is_checked() {
        let (fetch, health) = ("/ottla.v1.Records/Fetch", "/api/ottla.v1.Admin/DescribeHealth");
        for (has_authorizer, uses_cluster_users, user, path, expected) in [
            (false, false, "app", fetch, false),
            (false, true, "app", fetch, true),
            (false, true, "app", health, false),
            (true, false, "app", fetch, true),
            (true, false, "app", health, true),
            (true, false, "app", "/api/%6fttla.v1.Records/Fetch", true),
            (true, false, "admin", fetch, false),
            (true, true, "admin", "/api/record", true),
            (true, true, "admin", health, false),
            (true, true, "app", "/metrics", false),
        ] {
            let guard = guard(has_authorizer, uses_cluster_users);
            let needs = guard.needs_current_metadata(&Principal::user(user), path);
            assert_eq!(
                needs, expected,
                "{has_authorizer} {uses_cluster_users} {user} {path}"
            );
        }
    }

    #[test]
    fn a_restarted_broker_names_logins_that_work_without_metadata() {
        let status = unverifiable_login(&MetadataImageStore::new());
        let message = status.message();
        assert_eq!(status.code(), tonic::Code::Unavailable);
        assert!(
            message.contains("plain.sasl.jaas.config") && !message.contains("super user"),
            "{message}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_failover_within_the_session_timeout_rejects_no_requests() {
        let (guard, app, timeout) = (guard(true, true), Principal::user("app"), Duration::from_secs(3));
        assert_eq!(guard.check(&app), Err(StaleMetadataError), "no metadata yet");
        let mut image = metadata::ClusterImage::default();
        image.offset = Some(Offset::ZERO);
        guard.images.publish(Arc::new(image));
        let confirm = || guard.images.confirm(Offset::ZERO, Instant::now() + timeout);
        for _ in 0..2 {
            confirm();
            tokio::time::advance(Duration::from_secs(2)).await;
            assert_eq!(guard.check(&app), Ok(()));
        }
        guard.images.until_access_expires().await;
        assert_eq!(guard.check_login(), Err(StaleMetadataError));
        confirm();
        assert_eq!(guard.check(&app), Ok(()));
    }
}
