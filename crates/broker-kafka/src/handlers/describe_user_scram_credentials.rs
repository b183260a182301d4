//! DescribeUserScramCredentials (key 50), version 0: lists users' SCRAM mechanisms (KIP-554). Keys and salts are never
//! returned.

use std::collections::BTreeMap;

use kafka_protocol::{
    messages::{
        ApiKey, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
        describe_user_scram_credentials_response::{CredentialInfo, DescribeUserScramCredentialsResult},
    },
    protocol::StrBytes,
};
use protocol::ErrorCode;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};
use broker::service::ScramCredentialInfo;

pub(crate) const API: KafkaApi =
    KafkaApi::new(ApiKey::DescribeUserScramCredentials, 0, 0, |request, body| {
        run(request, body, handle)
    });

async fn handle(
    request: RequestContext,
    message: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let users = match request.service.scram_users() {
        Ok(users) => users,
        Err(error) => {
            let (code, text) = admin::failure(&error);
            return DescribeUserScramCredentialsResponse::default()
                .with_error_code(code)
                .with_error_message(text);
        }
    };
    let requested = message.users.unwrap_or_default();
    let results = if requested.is_empty() {
        let names = users.names().into_iter();
        names
            .map(|name| described(StrBytes::from_string(name.to_owned()), 1, users.logins(name)))
            .collect()
    } else {
        let mut times: BTreeMap<StrBytes, usize> = BTreeMap::new();
        for user in requested {
            *times.entry(user.name).or_default() += 1;
        }
        let described = times.into_iter().map(|(name, times)| {
            let logins = users.logins(&name);
            described(name, times, logins)
        });
        described.collect()
    };
    DescribeUserScramCredentialsResponse::default().with_results(results)
}

/// Builds the response entry for a user whose name appears `times` times in the request.
fn described(
    name: StrBytes,
    times: usize,
    logins: Vec<ScramCredentialInfo>,
) -> DescribeUserScramCredentialsResult {
    let rejection = match (times, &logins[..]) {
        (1, []) => {
            let why = format!("user {:?} has no SCRAM credential", name.as_str());
            Some((ErrorCode::ResourceNotFound, why))
        }
        (1, _) => None,
        _ => {
            let why = format!("the request names user {:?} {times} times", name.as_str());
            Some((ErrorCode::DuplicateResource, why))
        }
    };
    let result = DescribeUserScramCredentialsResult::default().with_user(name);
    if let Some((code, why)) = rejection {
        let (code, text) = admin::rejection(code, why);
        return result.with_error_code(code).with_error_message(text);
    }
    let infos = logins.into_iter().map(|login| {
        CredentialInfo::default()
            .with_mechanism(login.mechanism.code())
            .with_iterations(i32::try_from(login.iterations).unwrap_or(i32::MAX))
    });
    result.with_credential_infos(infos.collect())
}

#[cfg(test)]
mod tests {
    use security::scram::ScramMechanism;

    use super::*;

    #[test]
    fn unknown_and_duplicate_users_get_errors() {
        let login = ScramCredentialInfo {
            mechanism: ScramMechanism::Sha512,
            iterations: 8192,
        };
        let name = || StrBytes::from_static_str("alice");
        let found = described(name(), 1, vec![login]);
        let info = &found.credential_infos[0];
        assert_eq!((found.error_code, info.mechanism, info.iterations), (0, 2, 8192));
        assert_eq!(described(name(), 1, vec![]).error_code, 91);
        let twice = described(name(), 2, vec![login]);
        assert_eq!((twice.error_code, twice.credential_infos.len()), (92, 0));
    }
}
