//! Tests of the lifetimes, permissions and limits of delegation tokens.

use controller::decisions;
use metadata::{DelegationToken, SnapshotReader, snapshot_entries};
use protocol::{
    ErrorCode,
    grpc::v1::{
        AlterDelegationTokenRequest, AlterScramCredentialsRequest, NewDelegationToken, ScramCredential,
        ScramCredentialRecord, alter_delegation_token_request::Change,
    },
};

use super::cluster::{Cluster, code};

fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.defaults(&[
        ("delegation.token.expiry.time.ms", "100"),
        ("delegation.token.max.lifetime.ms", "250"),
    ]);
    cluster
}

/// Creates a token that alice owns.
fn create(renewers: &[&str], max_lifetime_ms: i64) -> Change {
    Change::Create(NewDelegationToken {
        has_no_groups: true,
        caller_has_password: false,
        owner: "User:alice".to_owned(),
        renewers: renewers.iter().map(|&renewer| renewer.to_owned()).collect(),
        max_lifetime_ms,
    })
}

/// Changes a token, and returns its expiry time.
fn alter(cluster: &mut Cluster, id: &str, user: &str, change: Change, now_ms: i64) -> Result<i64, ErrorCode> {
    let request = AlterDelegationTokenRequest {
        token_id: id.to_owned(),
        caller: format!("User:{user}"),
        timeout_ms: 0,
        change: Some(change),
    };
    let outcome = decisions::alter_delegation_token(cluster.view(), &request, now_ms);
    Ok(cluster
        .commit(outcome.map_err(|error| code(Some(&error)))?)
        .expiry_ms)
}

#[test]
fn a_token_is_renewed_by_its_principals_up_to_its_maximum_lifetime() {
    let cluster = &mut cluster();
    assert_eq!(
        alter(cluster, "t", "service", create(&["User:bob"], i64::MAX), 1000),
        Ok(1100)
    );
    for (user, period_ms, now_ms, expected) in [
        ("eve", -1, 1010, Err(ErrorCode::DelegationTokenOwnerMismatch)),
        ("alice", 20, 1010, Ok(1030)),
        ("service", i64::MAX, 1020, Ok(1120)),
        ("bob", -1, 1110, Ok(1210)),
        ("bob", -1, 1200, Ok(1250)),
        ("bob", -1, 1250, Err(ErrorCode::DelegationTokenExpired)),
    ] {
        assert_eq!(
            alter(cluster, "t", user, Change::RenewPeriodMs(period_ms), now_ms),
            expected,
            "{user} at {now_ms}"
        );
    }
    let (header, entries) = snapshot_entries(&cluster.image);
    let mut reader = SnapshotReader::new(&header).expect("valid");
    entries.for_each(|entry| reader.entry(&entry).expect("valid"));
    assert_eq!(reader.finish().delegation_tokens, cluster.image.delegation_tokens);

    assert!(decisions::remove_expired_tokens(cluster.view(), 1249).is_empty());
    cluster.commit_records(decisions::remove_expired_tokens(cluster.view(), 1250));
    assert!(cluster.image.delegation_tokens.is_empty());
}

#[test]
fn a_negative_expiry_period_removes_the_token() {
    let cluster = &mut cluster();
    assert_eq!(alter(cluster, "t", "alice", create(&[], 50), 1000), Ok(1050));
    for (user, period_ms, expected) in [
        ("eve", -1, Err(ErrorCode::DelegationTokenOwnerMismatch)),
        ("alice", 10, Ok(1010)),
        ("alice", i64::MAX, Ok(1050)),
        ("alice", -1, Ok(1000)),
        ("alice", -1, Err(ErrorCode::DelegationTokenNotFound)),
    ] {
        assert_eq!(
            alter(cluster, "t", user, Change::ExpirePeriodMs(period_ms), 1000),
            expected
        );
    }
}

#[test]
fn creation_needs_valid_principals_and_room() {
    let cluster = &mut cluster();
    assert_eq!(
        alter(cluster, "t", "alice", create(&["Group:ops"], 0), 0),
        Err(ErrorCode::InvalidPrincipalType)
    );
    assert_eq!(
        alter(cluster, "t", "alice", create(&["User:bob"; 500], 0), 0),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(alter(cluster, "t", "alice", create(&[], 0), 0), Ok(100));
    assert_eq!(
        alter(cluster, "t", "eve", create(&[], 0), 0),
        Err(ErrorCode::InvalidRequest)
    );

    let model = DelegationToken::clone(&cluster.image.delegation_tokens["t"]);
    let copies = (1..2000).map(|number| {
        DelegationToken {
            id: number.to_string(),
            ..model.clone()
        }
        .record()
    });
    cluster.commit_records(copies.collect());
    assert_eq!(
        alter(cluster, "more", "alice", create(&[], 0), 50),
        Err(ErrorCode::PolicyViolation)
    );
    assert_eq!(alter(cluster, "bob's", "bob", create(&[], 0), 50), Ok(150));
    assert_eq!(alter(cluster, "more", "alice", create(&[], 0), 100), Ok(200));
    assert_eq!(
        cluster.image.delegation_tokens.len(),
        2,
        "expired tokens made room"
    );
}

#[test]
fn a_removed_user_loses_the_tokens_that_it_owns_or_has_requested() {
    let cluster = &mut cluster();
    let change_credential = |cluster: &mut Cluster, user: &str, mechanism: i32, exists: bool| {
        let key = vec![7; 32 * mechanism as usize];
        let change = ScramCredentialRecord {
            user: user.to_owned(),
            mechanism,
            credential: exists.then(|| ScramCredential {
                salt: vec![1].into(),
                stored_key: key.clone().into(),
                server_key: key.into(),
                iterations: 4096,
            }),
        };
        let request = AlterScramCredentialsRequest {
            changes: vec![change],
            ..AlterScramCredentialsRequest::default()
        };
        let outcome = decisions::alter_scram_credentials(cluster.view(), &request);
        assert_eq!(code(cluster.commit(outcome)[0].error.as_ref()), ErrorCode::None);
        cluster
            .image
            .delegation_tokens
            .keys()
            .cloned()
            .collect::<Vec<_>>()
    };
    let with_password = || {
        Change::Create(NewDelegationToken {
            owner: "User:alice".to_owned(),
            renewers: vec!["User:renewer".to_owned()],
            caller_has_password: true,
            ..NewDelegationToken::default()
        })
    };
    for (user, mechanism) in [("alice", 1), ("alice", 2), ("service", 1), ("renewer", 1)] {
        change_credential(cluster, user, mechanism, true);
    }
    for (id, requester) in [("own", "alice"), ("requested", "service")] {
        assert_eq!(alter(cluster, id, requester, with_password(), 0), Ok(100));
    }
    assert_eq!(
        change_credential(cluster, "renewer", 1, false),
        ["own", "requested"]
    );
    assert_eq!(change_credential(cluster, "service", 1, false), ["own"]);
    assert_eq!(
        change_credential(cluster, "alice", 1, false),
        ["own"],
        "one mechanism is left"
    );
    assert_eq!(change_credential(cluster, "alice", 2, false), [""; 0]);
    assert_eq!(
        alter(cluster, "late", "alice", with_password(), 0),
        Err(ErrorCode::DelegationTokenRequestNotAllowed)
    );
}
