//! CreateDelegationToken (key 38), RenewDelegationToken (39), ExpireDelegationToken (40) and DescribeDelegationToken
//! (41), from KIP-48. Version 3 of the first and last adds tokens for another owner (KIP-373).

use kafka_protocol::{
    messages::{
        ApiKey, CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
        DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
        RenewDelegationTokenRequest, RenewDelegationTokenResponse,
        describe_delegation_token_response::{DescribedDelegationToken, DescribedDelegationTokenRenewer},
    },
    protocol::StrBytes,
};
use protocol::grpc::v1::alter_delegation_token_request::Change;
use security::Principal;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};
use broker::service::TokenWithHmac;

pub(crate) const CREATE: KafkaApi = KafkaApi::new(ApiKey::CreateDelegationToken, 1, 3, |request, body| {
    run(request, body, create)
});
pub(crate) const RENEW: KafkaApi = KafkaApi::new(ApiKey::RenewDelegationToken, 1, 2, |request, body| {
    run(request, body, renew)
});
pub(crate) const EXPIRE: KafkaApi = KafkaApi::new(ApiKey::ExpireDelegationToken, 1, 2, |request, body| {
    run(request, body, expire)
});
pub(crate) const DESCRIBE: KafkaApi =
    KafkaApi::new(ApiKey::DescribeDelegationToken, 1, 3, |request, body| {
        run(request, body, describe)
    });

async fn create(
    request: RequestContext,
    message: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let owner = message.owner_principal_name.filter(|name| !name.is_empty());
    let owner = owner.map(|name| joined(message.owner_principal_type.as_deref().unwrap_or_default(), &name));
    let renewers = message
        .renewers
        .iter()
        .map(|renewer| joined(&renewer.principal_type, &renewer.principal_name));
    let (_, deadline) = admin::deadline(admin::DEFAULT_REQUEST_TIMEOUT_MS);
    let created =
        request
            .service
            .create_delegation_token(owner, renewers.collect(), message.max_lifetime_ms, deadline);
    let response = CreateDelegationTokenResponse::default();
    match created.await {
        Ok(TokenWithHmac { token, hmac }) => {
            let (owner, requester) = (split(&token.owner), requester(&token.requester, request.version));
            response
                .with_principal_type(owner.0)
                .with_principal_name(owner.1)
                .with_token_requester_principal_type(requester.0)
                .with_token_requester_principal_name(requester.1)
                .with_issue_timestamp_ms(token.issue_ms)
                .with_expiry_timestamp_ms(token.expiry_ms)
                .with_max_timestamp_ms(token.max_ms)
                .with_token_id(StrBytes::from_string(token.id.clone()))
                .with_hmac(hmac.into())
        }
        Err(error) => response
            .with_error_code(error.code())
            .with_issue_timestamp_ms(-1)
            .with_expiry_timestamp_ms(-1)
            .with_max_timestamp_ms(-1),
    }
}

async fn renew(
    request: RequestContext,
    message: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let (code, expiry_ms) = change(
        &request,
        &message.hmac,
        Change::RenewPeriodMs(message.renew_period_ms),
    )
    .await;
    RenewDelegationTokenResponse::default()
        .with_error_code(code)
        .with_expiry_timestamp_ms(expiry_ms)
}

async fn expire(
    request: RequestContext,
    message: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let (code, expiry_ms) = change(
        &request,
        &message.hmac,
        Change::ExpirePeriodMs(message.expiry_time_period_ms),
    )
    .await;
    ExpireDelegationTokenResponse::default()
        .with_error_code(code)
        .with_expiry_timestamp_ms(expiry_ms)
}

/// Returns the response's error code and expiry time.
async fn change(request: &RequestContext, hmac: &[u8], change: Change) -> (i16, i64) {
    let (_, deadline) = admin::deadline(admin::DEFAULT_REQUEST_TIMEOUT_MS);
    match request.service.change_token_expiry(hmac, change, deadline).await {
        Ok(expiry_ms) => (0, expiry_ms),
        Err(error) => (error.code(), -1),
    }
}

async fn describe(
    request: RequestContext,
    message: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let owners = message.owners.map(|owners| {
        owners
            .iter()
            .map(|owner| joined(&owner.principal_type, &owner.principal_name))
            .collect()
    });
    let response = DescribeDelegationTokenResponse::default();
    match request.service.describe_delegation_tokens(owners.as_ref()) {
        Ok(tokens) => response.with_tokens(
            tokens
                .into_iter()
                .map(|token| described(token, request.version))
                .collect(),
        ),
        Err(error) => response.with_error_code(error.code()),
    }
}

fn described(TokenWithHmac { token, hmac }: TokenWithHmac, version: i16) -> DescribedDelegationToken {
    let (owner, requester) = (split(&token.owner), requester(&token.requester, version));
    let renewers = token.renewers.iter().map(split).map(|(kind, name)| {
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(kind)
            .with_principal_name(name)
    });
    DescribedDelegationToken::default()
        .with_principal_type(owner.0)
        .with_principal_name(owner.1)
        .with_token_requester_principal_type(requester.0)
        .with_token_requester_principal_name(requester.1)
        .with_issue_timestamp(token.issue_ms)
        .with_expiry_timestamp(token.expiry_ms)
        .with_max_timestamp(token.max_ms)
        .with_token_id(StrBytes::from_string(token.id.clone()))
        .with_hmac(hmac.into())
        .with_renewers(renewers.collect())
}

/// Writes a principal as `Type:name`. A type with a colon would be misread, so it becomes the invalid empty type.
fn joined(kind: &str, name: &str) -> String {
    format!("{}:{name}", if kind.contains(':') { "" } else { kind })
}

/// The requester's type and name. They must be empty before version 3, or the response cannot be encoded.
fn requester(principal: &Principal, version: i16) -> (StrBytes, StrBytes) {
    if version >= 3 {
        split(principal)
    } else {
        (StrBytes::default(), StrBytes::default())
    }
}

/// A principal's type and name.
fn split(principal: &Principal) -> (StrBytes, StrBytes) {
    let (kind, name) = principal.as_str().split_once(':').unwrap_or_default();
    (
        StrBytes::from_string(kind.to_owned()),
        StrBytes::from_string(name.to_owned()),
    )
}
