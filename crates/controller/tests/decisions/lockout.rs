//! No change of ACLs or credentials locks out the last administrator.

use controller::decisions;
use metadata::access;
use protocol::{
    ErrorCode,
    grpc::v1::{
        AccessPolicy, Acl, AclFilter, AlterConfig, AlterConfigsRequest, AlterConfigsResource,
        AlterScramCredentialsRequest, ConfigOp, CreateAclsRequest, DeleteAclsRequest, ScramCredential,
        ScramCredentialRecord,
    },
};
use security::{
    Principal,
    acl::{AclBinding, CLUSTER, Operation, PatternType, Permission, ResourceType},
};

use super::cluster::{Cluster, code};

const OK: ErrorCode = ErrorCode::None;
const REJECTED: ErrorCode = ErrorCode::PolicyViolation;
const SHA_256: i32 = 1;
const SHA_512: i32 = 2;

/// A cluster whose listeners accept SCRAM-SHA-256 only.
struct Secured {
    cluster: Cluster,
    policy: AccessPolicy,
}

impl Secured {
    fn new(super_users: &[&str], users: &[&str]) -> Self {
        let cluster = Cluster::new();
        let policy = AccessPolicy {
            has_authorizer: true,
            super_users: super_users.iter().map(|name| format!("User:{name}")).collect(),
            scram_mechanisms: vec![SHA_256],
            caller_address: "10.0.0.1".to_owned(),
            ..AccessPolicy::default()
        };
        let mut secured = Self { cluster, policy };
        secured.alter(users.iter().map(|user| set(user, SHA_256)).collect());
        secured
    }

    fn alter(&mut self, changes: Vec<ScramCredentialRecord>) -> Vec<ErrorCode> {
        let request = AlterScramCredentialsRequest {
            changes,
            timeout_ms: 0,
            policy: Some(self.policy.clone()),
        };
        let outcome = decisions::alter_scram_credentials(self.cluster.view(), &request);
        let users = self.cluster.commit(outcome);
        users.iter().map(|user| code(user.error.as_ref())).collect()
    }

    fn create(&mut self, acls: Vec<Acl>) -> Vec<ErrorCode> {
        let request = CreateAclsRequest {
            acls,
            policy: Some(self.policy.clone()),
            ..CreateAclsRequest::default()
        };
        let outcome = decisions::create_acls(self.cluster.view(), &request);
        self.cluster
            .commit(outcome)
            .iter()
            .map(|error| code(Some(error)))
            .collect()
    }

    /// Only tokens log in. The caller `a` is an administrator by name, and is in the group `ops`.
    fn with_groups() -> Self {
        let mut secured = Self::new(&[], &[]);
        secured.policy = AccessPolicy {
            accepts_tokens: true,
            other_principals: vec!["User:a".to_owned()],
            caller_principal: "User:a".to_owned(),
            caller_groups: vec!["ops".to_owned()],
            ..secured.policy.clone()
        };
        assert_eq!(secured.create(vec![administrator("a")]), [OK]);
        assert_eq!(secured.set_claim(Some("groups")), OK);
        secured
    }

    fn configure(&mut self, configs: Vec<AlterConfig>, replace_all: bool) -> ErrorCode {
        let (kind, resource_name) =
            metadata::records::resource_to_record(&metadata::ConfigResource::ClusterDefault);
        let request = AlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: kind.into(),
                resource_name,
                configs,
            }],
            validate_only: false,
            replace_all,
            policy: Some(self.policy.clone()),
        };
        let outcome = decisions::alter_configs(self.cluster.view(), &request);
        code(self.cluster.commit(outcome)[0].error.as_ref())
    }

    fn set_claim(&mut self, claim: Option<&str>) -> ErrorCode {
        let change = AlterConfig {
            key: "ottla.acl.groups.claim".to_owned(),
            op: claim.map_or(ConfigOp::Delete, |_| ConfigOp::Set).into(),
            value: claim.map(str::to_owned),
        };
        self.configure(vec![change], false)
    }

    /// Deletes the ACLs of each user; `None` matches everybody's.
    fn delete(&mut self, users: &[Option<&str>]) -> Vec<ErrorCode> {
        let filter = |user: Option<&str>| AclFilter {
            pattern_type: 1,
            principal: user.map(|user| format!("User:{user}")),
            ..AclFilter::default()
        };
        let request = DeleteAclsRequest {
            filters: users.iter().copied().map(filter).collect(),
            timeout_ms: 0,
            policy: Some(self.policy.clone()),
        };
        let outcome = decisions::delete_acls(self.cluster.view(), &request);
        let results = self.cluster.commit(outcome);
        results.iter().map(|result| code(result.error.as_ref())).collect()
    }
}

fn set(user: &str, mechanism: i32) -> ScramCredentialRecord {
    let key = vec![7; if mechanism == SHA_512 { 64 } else { 32 }];
    ScramCredentialRecord {
        user: user.to_owned(),
        mechanism,
        credential: Some(ScramCredential {
            salt: vec![1].into(),
            stored_key: key.clone().into(),
            server_key: key.into(),
            iterations: 4096,
        }),
    }
}

fn remove(user: &str) -> ScramCredentialRecord {
    ScramCredentialRecord {
        credential: None,
        ..set(user, SHA_256)
    }
}

fn on_cluster(permission: Permission, user: &str, operation: Operation, host: &str) -> Acl {
    access::acl_to_wire(&AclBinding {
        resource_type: ResourceType::Cluster,
        pattern_type: PatternType::Literal,
        resource_name: CLUSTER.to_owned(),
        principal: Principal::user(user),
        host: host.to_owned(),
        operation,
        permission,
    })
}

fn administrator(user: &str) -> Acl {
    on_cluster(Permission::Allow, user, Operation::Alter, "*")
}

fn on_topic(user: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic.code().into(),
        ..administrator(user)
    }
}

#[test]
fn the_last_super_user_keeps_a_credential_that_the_listeners_accept() {
    let mut secured = Secured::new(&["a", "b", "never-created"], &["a", "b", "c", "d"]);
    assert_eq!(secured.create(vec![administrator("d")]), [OK]);
    let batch = vec![remove("a"), remove("b"), remove("c")];
    assert_eq!(secured.alter(batch), [REJECTED, REJECTED, OK]);
    assert_eq!(secured.alter(vec![remove("a")]), [OK]);
    assert_eq!(secured.alter(vec![remove("b")]), [REJECTED]);
    assert_eq!(secured.alter(vec![remove("b"), set("b", SHA_512)]), [REJECTED]);
    assert_eq!(secured.alter(vec![set("b", SHA_256)]), [OK], "a new password");
    assert_eq!(
        secured.alter(vec![remove("b"), set("a", SHA_256)]),
        [OK, OK],
        "a handover"
    );
}

#[test]
fn the_last_user_with_alter_on_the_cluster_keeps_its_credential() {
    let mut secured = Secured::new(&[], &["a", "b"]);
    secured.create(vec![administrator("a"), administrator("without-password")]);
    assert_eq!(secured.alter(vec![remove("a"), remove("b")]), [REJECTED, OK]);
    secured.policy.accepts_tokens = true;
    assert_eq!(
        secured.alter(vec![remove("a")]),
        [REJECTED],
        "nobody is known to have a token"
    );
    secured.policy.other_principals = vec!["User:without-password".to_owned()];
    assert_eq!(secured.alter(vec![remove("a")]), [OK]);
}

#[test]
fn without_an_authorizer_one_user_must_be_able_to_log_in() {
    let mut secured = Secured::new(&[], &["a", "b"]);
    secured.policy.has_authorizer = false;
    assert_eq!(secured.alter(vec![remove("a")]), [OK]);
    assert_eq!(secured.alter(vec![remove("b")]), [REJECTED]);
    secured.policy.other_principals = vec![Principal::ANONYMOUS.to_owned()];
    assert_eq!(secured.alter(vec![remove("b")]), [OK]);
}

#[test]
fn the_last_acl_that_allows_administration_stays() {
    let mut secured = Secured::new(&["never-created"], &["a", "b"]);
    secured.create(vec![administrator("a"), administrator("b"), on_topic("c")]);
    assert_eq!(secured.delete(&[None]), [REJECTED]);
    assert_eq!(secured.cluster.image.acls.len(), 3);
    assert_eq!(
        secured.delete(&[Some("a"), Some("b"), Some("c")]),
        [REJECTED, REJECTED, OK]
    );
    assert_eq!(secured.delete(&[Some("a")]), [OK]);
    assert_eq!(secured.delete(&[Some("b")]), [REJECTED]);
    secured.alter(vec![set("never-created", SHA_256)]);
    assert_eq!(secured.delete(&[Some("b")]), [OK], "a super user can log in now");
}

#[test]
fn a_denial_must_not_cover_every_administrator() {
    let mut secured = Secured::new(&[], &["a", "b"]);
    secured.create(vec![administrator("a"), administrator("b")]);
    let deny = |user, host| on_cluster(Permission::Deny, user, Operation::All, host);
    for host in ["*", "0.0.0.0/0", "10.0.0.1"] {
        assert_eq!(
            secured.create(vec![deny("*", host), on_topic("c")]),
            [REJECTED, OK],
            "{host}"
        );
    }
    assert_eq!(
        secured.create(vec![deny("a", "*"), deny("b", "*")]),
        [REJECTED; 2]
    );
    assert_eq!(
        secured.create(vec![deny("a", "*"), deny("*", "192.0.2.0/24")]),
        [OK; 2]
    );
    assert_eq!(secured.create(vec![deny("b", "*")]), [REJECTED]);
}

#[test]
fn the_first_acl_on_an_open_cluster_must_leave_an_administrator() {
    let mut secured = Secured::new(&[], &["a", "b"]);
    secured.policy.allow_everyone_if_no_acl = true;
    let describe = || on_cluster(Permission::Allow, "b", Operation::Describe, "*");
    assert_eq!(secured.create(vec![describe(), on_topic("b")]), [REJECTED, OK]);
    assert_eq!(secured.create(vec![administrator("typo")]), [REJECTED]);
    assert_eq!(secured.create(vec![describe(), administrator("a")]), [OK; 2]);
    assert_eq!(secured.delete(&[Some("a")]), [REJECTED]);
    assert_eq!(secured.delete(&[None]), [OK], "the cluster is open again");
}

fn for_group(permission: Permission, group: &str) -> Vec<Acl> {
    vec![Acl {
        principal: format!("Group:{group}"),
        ..on_cluster(permission, "*", Operation::Alter, "*")
    }]
}

#[test]
fn a_group_is_an_administrator_only_if_the_caller_is_in_it() {
    let mut secured = Secured::with_groups();
    secured.create(for_group(Permission::Allow, "typo"));
    assert_eq!(secured.delete(&[Some("a")]), [REJECTED]);
    secured.create(for_group(Permission::Allow, "ops"));
    assert_eq!(secured.delete(&[Some("a")]), [OK]);
    assert_eq!(secured.delete(&[None]), [REJECTED]);
}

#[test]
fn a_group_denial_may_cover_every_administrator_without_a_password() {
    let mut secured = Secured::with_groups();
    secured.create(vec![administrator("b")]);
    assert_eq!(secured.create(for_group(Permission::Deny, "interns")), [OK]);
    assert_eq!(secured.create(for_group(Permission::Deny, "ops")), [REJECTED]);
    secured.alter(vec![set("b", SHA_256)]);
    assert_eq!(secured.create(for_group(Permission::Deny, "ops")), [OK]);
    assert_eq!(secured.alter(vec![remove("b")]), [REJECTED]);
}

#[test]
fn the_groups_claim_stays_while_every_administrator_depends_on_it() {
    let mut secured = Secured::with_groups();
    secured.create(for_group(Permission::Allow, "ops"));
    secured.delete(&[Some("a")]);
    let results = [None, Some("roles"), Some("groups")].map(|claim| secured.set_claim(claim));
    assert_eq!(results, [REJECTED, REJECTED, OK]);
    secured.create(vec![administrator("a")]);
    assert_eq!(secured.configure(Vec::new(), true), OK);
    assert_eq!(secured.cluster.image.groups_claim(), Some("groups"));
    assert_eq!(secured.set_claim(None), OK);
    // Only an older release or a restore can have stored this DENY.
    let denial = access::acl_from_wire(&for_group(Permission::Deny, "ops")[0]).unwrap();
    secured.cluster.commit_records(vec![access::acl_record(&denial)]);
    assert_eq!(secured.set_claim(Some("groups")), REJECTED);
    assert_eq!(secured.create(for_group(Permission::Deny, "ops")), [OK]);
}

#[test]
fn a_denial_for_a_group_never_exists_without_the_claim() {
    let mut secured = Secured::with_groups();
    assert_eq!(secured.set_claim(None), OK);
    assert_eq!(
        secured.create(for_group(Permission::Deny, "interns")),
        [ErrorCode::InvalidRequest]
    );
    assert_eq!(secured.set_claim(Some("groups")), OK);
    assert_eq!(secured.create(for_group(Permission::Deny, "interns")), [OK]);
    assert_eq!(secured.set_claim(None), ErrorCode::InvalidConfig);
}
