//! AlterUserScramCredentials (key 51), version 0: sets and deletes SCRAM credentials (KIP-554). The salted password
//! that clients send is enough to authenticate, so only the derived verification keys are forwarded to the active
//! controller.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::{
    messages::{
        AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ApiKey,
        alter_user_scram_credentials_request::ScramCredentialUpsertion,
        alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
    },
    protocol::StrBytes,
};
use metadata::access::credential_to_wire;
use protocol::{
    ErrorCode,
    grpc::v1::{AlterScramCredentialsRequest, NamedError, ScramCredential, ScramCredentialRecord},
};
use security::scram::{self, ScramMechanism};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};
use broker::relay::kafka_error;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::AlterUserScramCredentials, 0, 0, |request, body| {
    run(request, body, handle)
});

async fn handle(
    request: RequestContext,
    message: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let (timeout_ms, deadline) = admin::deadline(admin::DEFAULT_REQUEST_TIMEOUT_MS);
    let CredentialChanges { changes, refused } = requested_changes(message);
    let users: BTreeSet<String> = changes.iter().map(|change| change.user.clone()).collect();
    let alter = AlterScramCredentialsRequest {
        changes,
        timeout_ms,
        policy: None,
    };
    let results: Vec<_> = match request.service.alter_scram_credentials(alter, deadline).await {
        Ok(altered) => altered.into_iter().chain(refused).collect(),
        // A top-level error replaces all per-user errors, so an unauthorized caller learns nothing else.
        Err(error) => {
            let users = users.into_iter().chain(refused.into_iter().map(|user| user.name));
            let failed = users.map(|name| NamedError {
                name,
                error: Some(kafka_error(error.code(), error.to_string())),
            });
            failed.collect()
        }
    };
    let results = results.into_iter().map(|result| {
        let (code, text) = admin::outcome(result.error);
        AlterUserScramCredentialsResult::default()
            .with_user(StrBytes::from_string(result.name))
            .with_error_code(code)
            .with_error_message(text)
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

/// The SCRAM credential changes of one request, split into the valid changes and the errors for the invalid ones.
#[derive(Debug, Default)]
struct CredentialChanges {
    changes: Vec<ScramCredentialRecord>,
    refused: Vec<NamedError>,
}

/// Parses the request. As in Kafka, a user who is named twice is rejected, even for different mechanisms.
fn requested_changes(message: AlterUserScramCredentialsRequest) -> CredentialChanges {
    let deletions = message.deletions.into_iter().map(|deletion| {
        let record = ScramCredentialRecord {
            user: deletion.name.to_string(),
            mechanism: deletion.mechanism.into(),
            credential: None,
        };
        (record, None)
    });
    let upsertions = message.upsertions.into_iter().map(set);
    let mut by_user: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for (record, rejection) in deletions.chain(upsertions) {
        let of_user = by_user.entry(record.user.clone()).or_default();
        of_user.push((record, rejection));
    }
    let mut requested_changes = CredentialChanges::default();
    for (name, mut of_user) in by_user {
        let rejection = if of_user.len() > 1 {
            let why = format!("the request names user {name:?} {} times", of_user.len());
            Some((ErrorCode::DuplicateResource, why))
        } else {
            of_user[0].1.take()
        };
        match rejection {
            None => requested_changes
                .changes
                .extend(of_user.into_iter().map(|(record, _)| record)),
            Some((code, message)) => requested_changes.refused.push(NamedError {
                name,
                error: Some(kafka_error(code, message)),
            }),
        }
    }
    requested_changes
}

/// Converts a SCRAM upsertion to its metadata record. Also returns an error if this broker can already tell that the
/// credential is invalid.
fn set(upsertion: ScramCredentialUpsertion) -> (ScramCredentialRecord, Option<(ErrorCode, String)>) {
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    let (salt, salted) = (upsertion.salt, upsertion.salted_password);
    let (credential, rejection) = match ScramMechanism::from_code(upsertion.mechanism) {
        // The controller rejects the unknown mechanism.
        None => (ScramCredential::default(), None),
        Some(mechanism) if salted.len() != mechanism.key_len() => {
            let (name, len) = (mechanism.name(), mechanism.key_len());
            let why = format!(
                "a salted password for {name} has {len} bytes, not {}",
                salted.len()
            );
            let rejection = (ErrorCode::UnacceptableCredential, why);
            (ScramCredential::default(), Some(rejection))
        }
        Some(mechanism) => {
            let made =
                scram::ScramCredential::from_salted_password(mechanism, salt.to_vec(), iterations, &salted);
            (credential_to_wire(&made), None)
        }
    };
    let record = ScramCredentialRecord {
        user: upsertion.name.to_string(),
        mechanism: upsertion.mechanism.into(),
        credential: Some(credential),
    };
    (record, rejection)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;

    use super::*;

    fn upsertion(name: &'static str, mechanism: i8, salted: &'static [u8]) -> ScramCredentialUpsertion {
        ScramCredentialUpsertion::default()
            .with_name(StrBytes::from_static_str(name))
            .with_mechanism(mechanism)
            .with_iterations(4096)
            .with_salt(b"salt".as_slice().into())
            .with_salted_password(salted.into())
    }

    #[test]
    fn only_keys_derived_from_the_salted_password_are_forwarded() {
        let message = AlterUserScramCredentialsRequest::default().with_upsertions(vec![
            upsertion("alice", 1, &[7; 32]),
            upsertion("bob", 2, &[7; 32]),
            upsertion("carol", 1, &[7; 32]),
            upsertion("carol", 2, &[7; 64]),
            upsertion("dan", 9, &[]),
        ]);
        let deletion = ScramCredentialDeletion::default().with_name(StrBytes::from_static_str("eve"));
        let requested_changes = requested_changes(message.with_deletions(vec![deletion.clone(), deletion]));
        let changed: Vec<_> = requested_changes
            .changes
            .iter()
            .map(|change| change.user.as_str())
            .collect();
        assert_eq!(
            changed,
            ["alice", "dan"],
            "the controller knows what to say of mechanism 9"
        );
        let credential = requested_changes.changes[0].credential.as_ref().expect("set");
        assert_eq!(
            (credential.stored_key.len(), credential.server_key.len()),
            (32, 32)
        );
        assert!(credential.stored_key[..] != [7; 32] && credential.server_key[..] != [7; 32]);
        let refused = requested_changes.refused.iter().map(|refused| {
            let code = refused.error.as_ref().expect("a refusal").code;
            (refused.name.as_str(), code)
        });
        assert_eq!(
            refused.collect::<Vec<_>>(),
            [("bob", 93), ("carol", 92), ("eve", 92)]
        );
    }
}
