//! Blocking requests to the identity provider: the device flow (RFC 8628), renewal and revocation.
//!
//! Types that hold a token or a device code have no `Debug`, and errors never quote a successful response.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use protocol::wall_ms;
use reqwest::{Method, Url, header};
use security::sasl::oidc::{OidcSettings, ProviderMetadata, code_challenge};
use security::sasl::unverified_issuer;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use transport::http_client::{self, Authorities, OAuthError, ServiceClient};

use super::MAX_RESPONSE_BYTES;
use crate::admin::block_on;
use crate::printable::eprint_line;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The default interval between two polls, and its increase after `slow_down`.
const POLL_STEP: Duration = Duration::from_secs(5);
/// How long before its expiry a token is renewed. A broker ends a call whose token expires.
const RENEWAL_MARGIN_MS: i64 = 120_000;
/// The lifetime that is assumed if the provider states none.
const DEFAULT_LIFETIME_SECONDS: u32 = 300;

/// The tokens of a login. The times are by this machine's clock, so it need not agree with the provider's.
#[derive(Serialize, Deserialize)]
pub(super) struct Tokens {
    pub(super) access: String,
    pub(super) refresh: Option<String>,
    pub(super) renew_at_ms: i64,
    pub(super) expires_at_ms: i64,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    refresh_token: Option<String>,
    expires_in: Option<u32>,
}

impl TokenResponse {
    /// A provider that does not rotate refresh tokens may omit the previous one, which stays valid.
    fn into_tokens(self, previous_refresh: Option<&str>, requested_ms: i64) -> Tokens {
        let lifetime_ms = i64::from(self.expires_in.unwrap_or(DEFAULT_LIFETIME_SECONDS)) * 1000;
        let expires_at_ms = requested_ms + lifetime_ms;
        Tokens {
            access: self.access_token,
            refresh: self.refresh_token.or_else(|| previous_refresh.map(str::to_owned)),
            renew_at_ms: expires_at_ms - RENEWAL_MARGIN_MS.min(lifetime_ms / 2),
            expires_at_ms,
        }
    }
}

#[derive(Deserialize)]
struct DeviceAuthorization {
    device_code: String,
    user_code: String,
    verification_uri: String,
    verification_uri_complete: Option<String>,
    expires_in: u32,
    interval: Option<u16>,
}

/// The fields of a request that no error may quote.
const SECRET_FIELDS: [&str; 4] = ["refresh_token", "token", "device_code", "code_verifier"];

/// An error response of the provider.
#[derive(Debug, thiserror::Error)]
#[error(
    "the identity provider answered {0}. {remedy}",
    remedy = .0.remedy("the brokers' ottla.oidc.cli.client.id or ottla.oidc.client.id", "the brokers' ottla.oidc.scope")
)]
struct ProviderRefusal(OAuthError);

fn refusal_code(error: &anyhow::Error) -> Option<&str> {
    Some(error.downcast_ref::<ProviderRefusal>()?.0.code())
}

/// The client and endpoints of a login. They are stored with it, so that a broker cannot redirect a refresh token.
#[derive(Serialize, Deserialize)]
pub(super) struct ProviderClient {
    /// Absent in the logins that 0.6.0 and earlier releases stored.
    issuer: Option<String>,
    id: String,
    scope: String,
    token_endpoint: String,
    revocation_endpoint: Option<String>,
}

impl ProviderClient {
    /// Whether a cluster with these settings is one for which the provider issued `tokens`.
    pub(super) fn is_for(&self, oidc: &OidcSettings, tokens: &Tokens) -> bool {
        let issuer = self.issuer.clone().or_else(|| unverified_issuer(&tokens.access));
        issuer.as_ref() == Some(&oidc.issuer)
            && (self.id == oidc.client_id || oidc.command_line_client_id.as_ref() == Some(&self.id))
    }

    pub(super) fn renew(&self, tokens: &Tokens) -> anyhow::Result<Tokens> {
        let refresh = tokens
            .refresh
            .as_deref()
            .context("the provider sent no refresh token")?;
        let (grant, token) = (("grant_type", "refresh_token"), ("refresh_token", refresh));
        // Entra ID needs the scope again (AADSTS90009). Other providers reject it if they granted only a part of it.
        match self.request_tokens(&[grant, token, ("scope", self.scope.as_str())], Some(refresh)) {
            Err(error) if refusal_code(&error) == Some("invalid_scope") => {
                self.request_tokens(&[grant, token], Some(refresh))
            }
            result => result,
        }
    }

    /// Starts the device flow, and returns the PKCE verifier if one is needed. RFC 8628 has no PKCE, but Keycloak requires
    /// it here too if the client requires it for the console.
    fn authorize_device(
        &self,
        url: &str,
        audience: Option<&str>,
    ) -> anyhow::Result<(DeviceAuthorization, Option<String>)> {
        let mut fields = vec![("scope", self.scope.as_str())];
        fields.extend(audience.map(|audience| ("audience", audience)));
        match self.post(url, &fields) {
            Err(error) if refusal_code(&error) == Some("invalid_request") => {
                let verifier = format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>());
                let challenge = code_challenge(&verifier);
                let proof = [
                    ("code_challenge", challenge.as_str()),
                    ("code_challenge_method", "S256"),
                ];
                let fields = [fields.as_slice(), &proof].concat();
                Ok((parse(&self.post(url, &fields)?)?, Some(verifier)))
            }
            response => Ok((parse(&response?)?, None)),
        }
    }

    /// Revokes the refresh token. Returns `false` if there is none, or the provider has no endpoint for it.
    pub(super) fn revoke(&self, tokens: &Tokens) -> anyhow::Result<bool> {
        let (Some(url), Some(refresh)) = (&self.revocation_endpoint, tokens.refresh.as_deref()) else {
            return Ok(false);
        };
        self.post(url, &[("token", refresh), ("token_type_hint", "refresh_token")])?;
        Ok(true)
    }

    fn request_tokens(
        &self,
        grant: &[(&str, &str)],
        previous_refresh: Option<&str>,
    ) -> anyhow::Result<Tokens> {
        let requested_ms = wall_ms();
        let response: TokenResponse = parse(&self.post(&self.token_endpoint, grant)?)?;
        Ok(response.into_tokens(previous_refresh, requested_ms))
    }

    fn post(&self, url: &str, fields: &[(&str, &str)]) -> anyhow::Result<Vec<u8>> {
        let secrets = fields.iter().filter(|(name, _)| SECRET_FIELDS.contains(name));
        let secrets: Vec<_> = secrets.map(|&(_, value)| value).collect();
        let fields = fields.iter().copied().chain([("client_id", self.id.as_str())]);
        let form = Url::parse_with_params("form:", fields).expect("a scheme alone is a URL");
        fetch(url, form.query(), &secrets)
    }
}

/// Shows the user where to sign in, and waits until they have.
pub(super) fn sign_in(oidc: &OidcSettings) -> anyhow::Result<(ProviderClient, Tokens)> {
    let provider = ProviderMetadata::parse(&fetch(&oidc.discovery_url(), None, &[])?, &oidc.issuer)?;
    let client = ProviderClient {
        issuer: Some(oidc.issuer.clone()),
        id: oidc
            .command_line_client_id
            .as_ref()
            .unwrap_or(&oidc.client_id)
            .clone(),
        scope: oidc.scope.clone(),
        token_endpoint: provider.token_endpoint,
        revocation_endpoint: provider.revocation_endpoint,
    };
    let advice = || {
        format!(
            "cannot start the device flow; check that {} allows it for the public client {:?}",
            oidc.issuer, client.id
        )
    };
    let url = provider.device_authorization_endpoint.with_context(advice)?;
    let (device, verifier) = client
        .authorize_device(&url, oidc.audience.as_deref())
        .with_context(advice)?;
    let page = device
        .verification_uri_complete
        .as_ref()
        .unwrap_or(&device.verification_uri);
    eprint_line!(
        "To sign in, open {page} and enter or confirm the code {}",
        device.user_code
    );

    let mut grant = vec![
        ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
        ("device_code", device.device_code.as_str()),
    ];
    grant.extend(verifier.as_deref().map(|verifier| ("code_verifier", verifier)));
    let started = Instant::now();
    let mut interval = device
        .interval
        .map_or(POLL_STEP, |seconds| Duration::from_secs(seconds.max(1).into()));
    while started.elapsed().as_secs() < u64::from(device.expires_in) {
        thread::sleep(interval);
        let error = match client.request_tokens(&grant, None) {
            Ok(tokens) => return Ok((client, tokens)),
            Err(error) => error,
        };
        match refusal_code(&error) {
            Some("authorization_pending") => {}
            Some("slow_down") => interval += POLL_STEP,
            Some("expired_token") => break,
            Some(_) => return Err(error.context("the sign-in was refused")),
            None => {
                eprint_line!("ottla: {error:#}; retrying");
                interval += POLL_STEP;
            }
        }
    }
    bail!("the code expired before it was confirmed: run `ottla login` again")
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> anyhow::Result<T> {
    // The parser's message could quote a token.
    serde_json::from_slice(body)
        .map_err(|_| anyhow!("the identity provider's response is not the JSON that OAuth specifies"))
}

/// Gets a page, or posts `form`. It uses a thread of its own, because the caller's thread may already run a tokio runtime.
fn fetch(url: &str, form: Option<&str>, secrets: &[&str]) -> anyhow::Result<Vec<u8>> {
    let result = thread::scope(|scope| scope.spawn(|| block_on(send(url, form, secrets))).join());
    result
        .expect("a request does not panic")?
        .with_context(|| format!("the request to {url} failed"))
}

async fn send(url: &str, form: Option<&str>, secrets: &[&str]) -> anyhow::Result<Vec<u8>> {
    let client = ServiceClient::new(Authorities::default(), TIMEOUT).await?;
    let request = match form {
        Some(form) => client
            .request(Method::POST, url)
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.to_owned()),
        None => client.request(Method::GET, url),
    };
    let response = client
        .send(request.header(header::ACCEPT, "application/json"))
        .await;
    let response = response.map_err(|error| {
        anyhow!(
            "{error}. {}",
            error.remedy("the brokers' ottla.oidc.issuer", "SSL_CERT_FILE")
        )
    })?;
    let status = response.status();
    let body = http_client::read_body(response, MAX_RESPONSE_BYTES).await;
    let body = body.map_err(|error| anyhow!("the response did not arrive: {error}"))?;
    if status.is_success() {
        return Ok(body.to_vec());
    }
    match OAuthError::parse(&body, secrets) {
        Some(refusal) if status.is_client_error() => Err(ProviderRefusal(refusal).into()),
        Some(cause) => bail!("the response has HTTP status {status} and the error {cause}"),
        None => bail!("the response has HTTP status {status}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_renewed_early_with_the_newest_refresh_token() {
        for (fields, refresh, renew_at_ms) in [
            (r#""expires_in": 3600, "refresh_token": "new""#, "new", 3_480_000),
            (r#""expires_in": 10"#, "old", 5000),
        ] {
            let json = format!(r#"{{"access_token": "a", {fields}}}"#);
            let response: TokenResponse = parse(json.as_bytes()).expect("valid");
            let tokens = response.into_tokens(Some("old"), 0);
            assert_eq!(
                (tokens.refresh.as_deref(), tokens.renew_at_ms),
                (Some(refresh), renew_at_ms)
            );
        }
    }
}
