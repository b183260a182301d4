//! Creates, renews, expires and removes delegation tokens (KIP-48).
//!
//! The controller sees only token ids. The broker authorizes creation and finds the token that an HMAC belongs to.

use metadata::{
    DelegationToken,
    configs::{NodeKey, node_keys, node_setting},
};
use prost::Message;
use protocol::{
    ErrorCode,
    grpc::v1::{
        AlterDelegationTokenRequest, DelegationTokenRecord, KafkaError, MetadataRecord, NewDelegationToken,
        alter_delegation_token_request::Change,
    },
};
use security::{Principal, scram::UserCredentials};

use super::{ControllerResult, DecisionContext};

/// The maximum number of tokens in a cluster.
const MAX_TOKENS: usize = 10_000;
/// The maximum number of tokens that one principal has requested. Creating a token needs no ACL, so without this limit
/// any user could use up [`MAX_TOKENS`].
const MAX_TOKENS_PER_REQUESTER: usize = 2_000;
/// The maximum size of a token's record, which mostly consists of principals.
const MAX_TOKEN_BYTES: usize = 4096;

type TokenResult = Result<ControllerResult<DelegationTokenRecord>, KafkaError>;

/// Makes one change to one token. The reply is the token after the change.
pub fn alter_delegation_token(
    view: DecisionContext<'_>,
    request: &AlterDelegationTokenRequest,
    now_ms: i64,
) -> TokenResult {
    let caller = user(&request.caller)?;
    let period_ms = match &request.change {
        Some(Change::Create(new)) => return create(view, &request.token_id, caller, new, now_ms),
        Some(Change::RenewPeriodMs(period_ms)) => {
            capped(view, node_keys::DELEGATION_TOKEN_EXPIRY_TIME_MS, *period_ms)
        }
        Some(Change::ExpirePeriodMs(period_ms)) => *period_ms,
        None => {
            return Err(error(
                ErrorCode::InvalidRequest,
                "the request names no change".to_owned(),
            ));
        }
    };
    let id = &request.token_id;
    let Some(token) = view.image.delegation_tokens.get(id) else {
        return Err(error(
            ErrorCode::DelegationTokenNotFound,
            format!("token {id:?} does not exist"),
        ));
    };
    if !token.is_managed_by(&caller) {
        let why = format!("{caller:?} is not the owner, the requester or a renewer of token {id:?}");
        return Err(error(ErrorCode::DelegationTokenOwnerMismatch, why));
    }
    let changed = DelegationToken {
        expiry_ms: now_ms.saturating_add(period_ms.max(0)).min(token.max_ms),
        ..DelegationToken::clone(token)
    };
    let record = if period_ms < 0 {
        token.removal_record()
    } else if token.is_expired(now_ms) {
        return Err(error(
            ErrorCode::DelegationTokenExpired,
            format!("token {id:?} has expired; create a new one"),
        ));
    } else {
        changed.record()
    };
    Ok(ControllerResult {
        records: vec![record],
        reply: changed.to_wire(),
    })
}

/// The records that remove the tokens that have expired at `now_ms`.
pub fn remove_expired_tokens(view: DecisionContext<'_>, now_ms: i64) -> Vec<MetadataRecord> {
    let expired = view
        .image
        .delegation_tokens
        .values()
        .filter(|token| token.is_expired(now_ms));
    expired.map(|token| token.removal_record()).collect()
}

fn create(
    view: DecisionContext<'_>,
    id: &str,
    requester: Principal,
    new: &NewDelegationToken,
    now_ms: i64,
) -> TokenResult {
    // A broker may have sent the request before it learned of the removal.
    if new.caller_has_password
        && !UserCredentials::of(&view.image.scram_credentials, requester.name()).exist()
    {
        let why = format!("{requester:?} has been removed");
        return Err(error(ErrorCode::DelegationTokenRequestNotAllowed, why));
    }
    let tokens = &view.image.delegation_tokens;
    if id.is_empty() || tokens.contains_key(id) {
        return Err(error(
            ErrorCode::InvalidRequest,
            format!("the token id {id:?} is empty or in use"),
        ));
    }
    let max_ms = now_ms.saturating_add(capped(
        view,
        node_keys::DELEGATION_TOKEN_MAX_LIFETIME_MS,
        new.max_lifetime_ms,
    ));
    let period_ms = node_setting(
        view.image,
        view.defaults,
        node_keys::DELEGATION_TOKEN_EXPIRY_TIME_MS,
    );
    let token = DelegationToken {
        id: id.to_owned(),
        owner: user(&new.owner)?,
        requester,
        renewers: new
            .renewers
            .iter()
            .map(|renewer| user(renewer))
            .collect::<Result<_, _>>()?,
        issue_ms: now_ms,
        expiry_ms: now_ms.saturating_add(period_ms).min(max_ms),
        max_ms,
        has_no_groups: new.has_no_groups,
    };
    let reply = token.to_wire();
    if reply.encoded_len() > MAX_TOKEN_BYTES {
        let why = format!("the token would take more than {MAX_TOKEN_BYTES} bytes; name fewer renewers");
        return Err(error(ErrorCode::InvalidRequest, why));
    }
    let is_full = |counts: fn(&DelegationToken, i64) -> bool| {
        let counted = tokens.values().filter(|other| counts(other, now_ms));
        let (all, own) = counted.fold((0, 0), |(all, own), other| {
            (all + 1, own + usize::from(other.requester == token.requester))
        });
        all >= MAX_TOKENS || own >= MAX_TOKENS_PER_REQUESTER
    };
    if is_full(|other, now_ms| !other.is_expired(now_ms)) {
        let why = format!(
            "a cluster has at most {MAX_TOKENS} delegation tokens, and {MAX_TOKENS_PER_REQUESTER} per requester; expire unused ones"
        );
        return Err(error(ErrorCode::PolicyViolation, why));
    }
    // Expired tokens make room now instead of at the next periodic check.
    let mut records = if is_full(|_, _| true) {
        remove_expired_tokens(view, now_ms)
    } else {
        Vec::new()
    };
    records.push(token.record());
    Ok(ControllerResult { records, reply })
}

/// The requested duration, limited to the value of `key`. A request for 0 or less selects that value.
fn capped(view: DecisionContext<'_>, key: NodeKey<i64>, requested_ms: i64) -> i64 {
    let limit_ms: i64 = node_setting(view.image, view.defaults, key);
    if requested_ms > 0 {
        requested_ms.min(limit_ms)
    } else {
        limit_ms
    }
}

/// Parses a principal of type `User`, the only type that a login can have.
fn user(text: &str) -> Result<Principal, KafkaError> {
    let principal = Principal::parse(text).ok().filter(Principal::is_user);
    principal.ok_or_else(|| {
        let text: String = text.chars().take(200).collect();
        error(
            ErrorCode::InvalidPrincipalType,
            format!("{text:?} is not a principal of the form User:NAME"),
        )
    })
}

fn error(code: ErrorCode, message: String) -> KafkaError {
    KafkaError {
        code: code.code().into(),
        message,
    }
}
