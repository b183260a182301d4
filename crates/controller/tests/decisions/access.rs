//! Tests for ACLs, credentials and quotas, by example and against a model of plain sets and maps.

use std::collections::{BTreeMap, BTreeSet};

use controller::decisions::{self, MAX_ACCESS_CHANGES};
use metadata::access;
use proptest::{prelude::*, sample::select};
use protocol::{
    ErrorCode,
    grpc::v1::{
        Acl, AclFilter, AlterClientQuota, AlterClientQuotasRequest, AlterQuotaValue,
        AlterScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest, KafkaError, QuotaEntity,
        ScramCredential, ScramCredentialRecord,
    },
};
use security::{acl::AclBinding, quota::QuotaKey, scram::ScramMechanism};

use super::cluster::{Cluster, code};

/// An ACL that allows user alice an operation on a topic.
fn acl(topic: &str, operation: i32) -> Acl {
    Acl {
        resource_type: 2,
        pattern_type: 3,
        resource_name: topic.to_owned(),
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation,
        permission: 3,
    }
}

fn create(cluster: &mut Cluster, acls: Vec<Acl>) -> Vec<ErrorCode> {
    let request = CreateAclsRequest {
        acls,
        ..CreateAclsRequest::default()
    };
    let outcome = decisions::create_acls(cluster.view(), &request);
    codes(&cluster.commit(outcome))
}

fn delete(cluster: &mut Cluster, filters: Vec<AclFilter>) -> Vec<(ErrorCode, Vec<Acl>)> {
    let request = DeleteAclsRequest {
        filters,
        timeout_ms: 0,
        policy: None,
    };
    let outcome = decisions::delete_acls(cluster.view(), &request);
    let results = cluster.commit(outcome).into_iter();
    results
        .map(|result| (code(result.error.as_ref()), result.acls))
        .collect()
}

/// A change of a user's credential; `None` removes it.
fn credential(user: &str, mechanism: i32, iterations: Option<u32>) -> ScramCredentialRecord {
    let key = vec![7; if mechanism == 2 { 64 } else { 32 }];
    ScramCredentialRecord {
        user: user.to_owned(),
        mechanism,
        credential: iterations.map(|iterations| ScramCredential {
            salt: vec![1].into(),
            stored_key: key.clone().into(),
            server_key: key.into(),
            iterations,
        }),
    }
}

fn alter(cluster: &mut Cluster, changes: Vec<ScramCredentialRecord>) -> Vec<(String, ErrorCode)> {
    let request = AlterScramCredentialsRequest {
        changes,
        timeout_ms: 0,
        policy: None,
    };
    let outcome = decisions::alter_scram_credentials(cluster.view(), &request);
    let users = cluster.commit(outcome).into_iter();
    users.map(|user| (user.name, code(user.error.as_ref()))).collect()
}

fn quotas(user: &str, values: &[(&str, Option<f64>)]) -> AlterClientQuota {
    AlterClientQuota {
        entity: Some(QuotaEntity {
            user: Some(user.to_owned()),
            ..QuotaEntity::default()
        }),
        values: values
            .iter()
            .map(|&(key, value)| AlterQuotaValue {
                key: key.to_owned(),
                value,
            })
            .collect(),
    }
}

fn limit(cluster: &mut Cluster, entries: Vec<AlterClientQuota>, validate_only: bool) -> Vec<ErrorCode> {
    let request = AlterClientQuotasRequest {
        entries,
        validate_only,
        timeout_ms: 0,
    };
    let outcome = decisions::alter_client_quotas(cluster.view(), &request);
    codes(&cluster.commit(outcome))
}

fn codes(results: &[KafkaError]) -> Vec<ErrorCode> {
    results.iter().map(|error| code(Some(error))).collect()
}

#[test]
fn acls_are_validated_one_by_one() {
    let mut cluster = Cluster::new();
    let of_cluster = |name: &str| Acl {
        resource_type: 4,
        ..acl(name, 7)
    };
    let requested_changes = vec![
        acl("a", 3),
        acl("a", 3),
        acl("", 3),
        acl("a", 1),
        of_cluster("kafka-cluster"),
        of_cluster("mine"),
        Acl {
            principal: "alice".to_owned(),
            ..acl("a", 3)
        },
        Acl {
            host: "10.0.0.0/33".to_owned(),
            ..acl("a", 3)
        },
    ];
    let (made, wrong) = (ErrorCode::None, ErrorCode::InvalidRequest);
    let results = create(&mut cluster, requested_changes);
    assert_eq!(results, [made, made, wrong, wrong, made, wrong, wrong, wrong]);
    assert_eq!(cluster.image.acls.len(), 2);

    let many = vec![acl("b", 3); MAX_ACCESS_CHANGES + 1];
    let results = create(&mut cluster, many);
    assert!(results.iter().all(|&code| code == ErrorCode::PolicyViolation));
}

#[test]
fn a_users_credential_changes_are_atomic_and_unambiguous() {
    let mut cluster = Cluster::new();
    let both = [
        credential("alice", 1, Some(4096)),
        credential("alice", 2, Some(8192)),
    ];
    let twice = [credential("bob", 1, Some(4096)), credential("bob", 1, Some(4097))];
    let results = alter(&mut cluster, [both, twice].concat());
    let expected = [
        ("alice".to_owned(), ErrorCode::None),
        ("bob".to_owned(), ErrorCode::DuplicateResource),
    ];
    assert_eq!(results, expected);
    assert_eq!(cluster.image.scram_credentials.len(), 2);

    let short = credential("a", 2, Some(4096)).credential;
    for (change, expected) in [
        (credential("", 1, Some(4096)), ErrorCode::UnacceptableCredential),
        (credential("a", 1, Some(4095)), ErrorCode::UnacceptableCredential),
        (credential("a", 1, Some(16385)), ErrorCode::UnacceptableCredential),
        (
            credential("a", 3, Some(4096)),
            ErrorCode::UnsupportedSaslMechanism,
        ),
        (credential("a", 1, None), ErrorCode::ResourceNotFound),
        (
            ScramCredentialRecord {
                credential: short,
                ..credential("a", 1, None)
            },
            ErrorCode::UnacceptableCredential,
        ),
        (credential("alice", 1, None), ErrorCode::None),
    ] {
        let user = change.user.clone();
        assert_eq!(alter(&mut cluster, vec![change]), [(user, expected)]);
    }
    assert_eq!(cluster.image.scram_credentials.len(), 1);
}

#[test]
fn quota_changes_are_atomic_per_entity() {
    let mut cluster = Cluster::new();
    let (produce, fetch) = ("producer_byte_rate", "consumer_byte_rate");
    let entries = vec![
        quotas("alice", &[(produce, Some(1.0)), (fetch, Some(2.0))]),
        quotas("bob", &[(produce, Some(1.0)), (fetch, Some(0.0))]),
        quotas("carol", &[("connection_creation_rate", Some(1.0))]),
        quotas("dan", &[("speed", Some(1.0))]),
        quotas("alice", &[(produce, None)]),
        AlterClientQuota::default(),
    ];
    let (made, wrong) = (ErrorCode::None, ErrorCode::InvalidRequest);
    let expected = [made, wrong, wrong, wrong, wrong, wrong];
    assert_eq!(limit(&mut cluster, entries.clone(), true), expected);
    assert!(cluster.image.client_quotas.is_empty(), "only asked");
    assert_eq!(limit(&mut cluster, entries, false), expected);
    assert_eq!(cluster.image.client_quotas.len(), 1);
}

#[derive(Clone, Debug)]
enum Step {
    Create(Vec<Acl>),
    Delete(AclFilter),
    Credential(ScramCredentialRecord),
    Quota(String, QuotaKey, Option<f64>),
}

fn any_acl() -> impl Strategy<Value = Acl> {
    (select(vec!["a", "ab", "b", "*"]), 3..5i32, 3..5i32).prop_map(|(topic, pattern_type, operation)| Acl {
        pattern_type,
        ..acl(topic, operation)
    })
}

fn any_filter() -> impl Strategy<Value = AclFilter> {
    let name = prop::option::of(select(vec!["a", "ab", "abc", "*"]));
    let exact = any_acl().prop_map(|acl| AclFilter {
        resource_type: Some(acl.resource_type),
        pattern_type: acl.pattern_type,
        resource_name: Some(acl.resource_name),
        principal: Some(acl.principal),
        host: Some(acl.host),
        operation: Some(acl.operation),
        permission: Some(acl.permission),
    });
    let loose =
        (name, 1..5i32, prop::option::of(3..5i32)).prop_map(|(name, pattern_type, operation)| AclFilter {
            pattern_type,
            resource_name: name.map(str::to_owned),
            operation,
            ..AclFilter::default()
        });
    prop_oneof![exact, loose]
}

fn step() -> impl Strategy<Value = Step> {
    let user = || select(vec!["alice", "bob"]);
    let iterations = prop::option::of(4096..4099u32);
    prop_oneof![
        3 => prop::collection::vec(any_acl(), 1..4).prop_map(Step::Create),
        2 => any_filter().prop_map(Step::Delete),
        2 => (user(), 1..3i32, iterations)
            .prop_map(|(user, mechanism, iterations)| Step::Credential(credential(user, mechanism, iterations))),
        2 => (user(), select(QuotaKey::ALL[..4].to_vec()), prop::option::of(1..4u8))
            .prop_map(|(user, key, value)| Step::Quota(user.to_owned(), key, value.map(f64::from))),
    ]
}

proptest! {
    #[test]
    fn access_changes_match_a_model_of_plain_collections(steps in prop::collection::vec(step(), 1..40)) {
        let mut cluster = Cluster::new();
        let mut acls: BTreeSet<AclBinding> = BTreeSet::new();
        let mut credentials: BTreeMap<(String, ScramMechanism), u32> = BTreeMap::new();
        let mut limits: BTreeMap<(String, QuotaKey), f64> = BTreeMap::new();
        for step in steps {
            match step {
                Step::Create(requested_changes) => {
                    acls.extend(requested_changes.iter().map(|acl| access::acl_from_wire(acl).expect("an ACL")));
                    let results = create(&mut cluster, requested_changes);
                    prop_assert!(results.iter().all(|&code| code == ErrorCode::None));
                }
                Step::Delete(filter) => {
                    let meant = access::filter_from_wire(&filter).expect("a filter");
                    let (gone, left): (BTreeSet<_>, _) = acls.iter().cloned().partition(|acl| meant.matches(acl));
                    acls = left;
                    let told: BTreeSet<_> = delete(&mut cluster, vec![filter])
                        .remove(0)
                        .1
                        .iter()
                        .map(|acl| access::acl_from_wire(acl).expect("an ACL"))
                        .collect();
                    prop_assert_eq!(told, gone);
                }
                Step::Credential(change) => {
                    let mechanism = access::mechanism(change.mechanism).expect("a mechanism");
                    let key = (change.user.clone(), mechanism);
                    let iterations = change.credential.as_ref().map(|credential| credential.iterations);
                    let found = alter(&mut cluster, vec![change]).remove(0).1;
                    let expected = match iterations {
                        Some(iterations) => {
                            credentials.insert(key, iterations);
                            ErrorCode::None
                        }
                        None if credentials.remove(&key).is_some() => ErrorCode::None,
                        None => ErrorCode::ResourceNotFound,
                    };
                    prop_assert_eq!(found, expected);
                }
                Step::Quota(user, key, value) => {
                    let entry = quotas(&user, &[(key.as_str(), value)]);
                    prop_assert_eq!(limit(&mut cluster, vec![entry], false), [ErrorCode::None]);
                    match value {
                        Some(value) => limits.insert((user, key), value),
                        None => limits.remove(&(user, key)),
                    };
                }
            }
            let image = &cluster.image;
            prop_assert!(image.acls.iter().collect::<BTreeSet<_>>() == acls);
            let known = image.scram_credentials.iter().map(|(key, found)| (key.clone(), found.iterations));
            prop_assert!(known.collect::<BTreeMap<_, _>>() == credentials);
            let quotas = image.client_quotas.values().flat_map(|values| values.keys());
            prop_assert_eq!(quotas.count(), limits.len());
            for ((user, key), value) in &limits {
                let entity = access::entity_from_wire(&QuotaEntity {
                    user: Some(user.clone()),
                    ..QuotaEntity::default()
                });
                let found = image.client_quotas[&entity][key];
                prop_assert!((found - value).abs() < f64::EPSILON);
            }
        }
    }
}
