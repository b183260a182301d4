//! Decides whether a token is meant for this cluster, if only the ids of OpenID Connect clients are configured.
//!
//! `aud` alone cannot decide it. Keycloak and Okta give all applications the same default audience, and Keycloak adds a
//! client to the audience of other applications' tokens if the user has one of its roles.

use serde_json::{Map, Value};

use super::TokenError;

/// The claims that name the client: of Keycloak and Entra ID, of Okta, and of RFC 9068.
const CLIENT_CLAIMS: [&str; 3] = ["azp", "cid", "client_id"];
/// The default audiences of Keycloak and Okta.
const DEFAULT_AUDIENCES: [&str; 2] = ["account", "api://default"];

/// Accepts an access token that was issued to one of `clients`, unless it is only for other services. The first client is
/// the cluster's own.
pub(super) fn check(claims: &Map<String, Value>, clients: &[String]) -> Result<(), TokenError> {
    let audience: Vec<String> = match claims.get("aud") {
        None => Vec::new(),
        Some(Value::String(one)) => vec![one.clone()],
        Some(several) => {
            serde_json::from_value(several.clone()).map_err(|_| TokenError::Claim("aud".to_owned()))?
        }
    };
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    let client = CLIENT_CLAIMS.into_iter().find_map(text);
    // A listed service must not log in with the tokens that its callers have sent to it.
    let is_accepted = |name: &String| {
        clients.first() == Some(name)
            || (client == Some(name.as_str()) && clients.contains(name))
            || DEFAULT_AUDIENCES.contains(&name.as_str())
    };
    if !audience.is_empty() && !audience.iter().any(is_accepted) {
        return Err(TokenError::Audience(audience));
    }
    match client {
        Some(client) if !clients.iter().any(|accepted| accepted == client) => {
            Err(TokenError::Client(client.to_owned()))
        }
        Some(_) if !is_id_token(claims) => Ok(()),
        _ => Err(TokenError::NotAccessToken),
    }
}

/// An ID token may name its client too, and may lack the groups that an ACL denies.
fn is_id_token(claims: &Map<String, Value>) -> bool {
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    let has_any = |names: &[&str]| names.iter().any(|name| claims.contains_key(*name));
    // Keycloak and Cognito state the type. Before version 25, Keycloak put the nonce into access tokens too.
    text("typ") == Some("ID")
        || text("token_use") == Some("id")
        || has_any(&["at_hash", "c_hash"])
        || (has_any(&["nonce"]) && !has_any(&["scope", "scp"]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_access_tokens_of_the_client_are_accepted() {
        let other_client = || Some(TokenError::Client("wiki".to_owned()));
        for (claims, expected) in [
            (
                json!({"aud": ["wiki", "account"], "azp": "ottla", "typ": "Bearer"}),
                None,
            ),
            (json!({"azp": "ottla"}), None),
            (json!({"client_id": "billing", "token_use": "access"}), None),
            (
                json!({"client_id": "wiki", "token_use": "access"}),
                other_client(),
            ),
            (json!({"aud": "ottla", "azp": "ottla"}), None),
            (json!({"aud": "ottla", "azp": "billing"}), None),
            (json!({"aud": "billing", "azp": "billing"}), None),
            (
                json!({"aud": "billing", "azp": "ottla"}),
                Some(TokenError::Audience(vec!["billing".to_owned()])),
            ),
            (json!({"aud": "api://default", "cid": "ottla"}), None),
            (json!({"aud": "ottla", "client_id": "ottla"}), None),
            (
                json!({"aud": ["ottla", "account"], "azp": "wiki"}),
                other_client(),
            ),
            (json!({"aud": "api://default", "cid": "wiki"}), other_client()),
            (
                json!({"aud": "wiki", "azp": "ottla"}),
                Some(TokenError::Audience(vec!["wiki".to_owned()])),
            ),
            (
                json!({"aud": 1, "azp": "ottla"}),
                Some(TokenError::Claim("aud".to_owned())),
            ),
            (
                json!({"aud": "ottla", "azp": "ottla", "typ": "ID"}),
                Some(TokenError::NotAccessToken),
            ),
            (json!({"aud": "ottla"}), Some(TokenError::NotAccessToken)),
            (
                json!({"azp": "ottla", "at_hash": "a"}),
                Some(TokenError::NotAccessToken),
            ),
            (
                json!({"azp": "ottla", "c_hash": "a"}),
                Some(TokenError::NotAccessToken),
            ),
            (
                json!({"azp": "ottla", "token_use": "id"}),
                Some(TokenError::NotAccessToken),
            ),
            (
                json!({"azp": "ottla", "nonce": "a"}),
                Some(TokenError::NotAccessToken),
            ),
            (json!({"azp": "ottla", "nonce": "a", "scope": "openid"}), None),
        ] {
            let result = check(
                claims.as_object().expect("an object"),
                &["ottla".to_owned(), "billing".to_owned()],
            );
            assert_eq!(result.err(), expected, "{claims}");
        }
    }
}
