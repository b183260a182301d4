//! The HTTP client for the external Iceberg catalog.
//!
//! Credentials go only to the configured URLs: it follows neither a redirect nor an address in the catalog's
//! configuration.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, RequestBuilder, Url};
use serde_json::Value;
use tables::{CatalogError, ExternalCatalog};
use tokio::sync::Mutex;
use tokio::time::Instant;
use transport::http_client::{self, Authorities, HttpError, OAuthError, ServiceClient, quote_service};

use crate::config::CatalogSettings;

/// The time for a whole request, including the name lookup. Only the catalog's copy waits for it.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long the result of a login is used after a failure, and at most. All tables share it.
const SESSION_LIFETIME: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(300));
const MAX_RESPONSE_BYTES: usize = 32 << 20;
const REGISTER_ENDPOINT: &str = "POST /v1/{prefix}/namespaces/{namespace}/register";
const URL_KEY: &str = "ottla.iceberg.catalog.url";
const OAUTH_URL_KEY: &str = "ottla.iceberg.catalog.oauth.url";
const CREDENTIALS_KEY: &str = "ottla.iceberg.catalog.credentials.file";

pub(super) struct CatalogClient {
    settings: CatalogSettings,
    /// The result of the last login, and when it expires. The lock is held during a login.
    session: Mutex<(Result<Arc<Session>, String>, Instant)>,
}

/// It holds secrets, and must not be printed.
struct Session {
    http: ServiceClient,
    /// The catalog's URL, including its prefix.
    url: String,
    token: Option<String>,
    lifetime: Duration,
    /// Whether the catalog lists its endpoints, and that for registering a table is not among them.
    cannot_register: bool,
}

fn without_status(message: String) -> CatalogError {
    CatalogError {
        status: None,
        message,
    }
}

fn connection_error(error: &(dyn std::error::Error + 'static)) -> CatalogError {
    let causes = http_client::causes(error);
    without_status(format!(
        "{causes}. Check that the server is running, and its URL and ottla.iceberg.catalog.ca.file"
    ))
}

async fn read_file(key: &str, path: &str) -> Result<String, String> {
    let text = tokio::fs::read_to_string(path).await;
    text.map_err(|error| format!("cannot read ottla.iceberg.catalog.{key}: {error}"))
}

/// Encodes the pairs that have a value, for a form or a query.
fn encode(pairs: &[(&str, Option<&str>)]) -> String {
    let pairs = pairs.iter().filter_map(|&(name, value)| Some((name, value?)));
    let url = Url::parse_with_params("form:", pairs).expect("a scheme alone is a URL");
    url.query().unwrap_or_default().to_owned()
}

fn parse(body: &[u8]) -> Value {
    serde_json::from_slice(body).unwrap_or_default()
}

impl Session {
    async fn open(settings: &CatalogSettings) -> Result<Self, String> {
        let authorities = match &settings.ca_file {
            // The catalog may be reachable without the file, so an empty one must not stop the copy.
            Some(path) => Authorities::from_pem(&read_file("ca.file", path).await?).unwrap_or_else(|error| {
                tracing::warn!(
                    "ottla.iceberg.catalog.ca.file={path} {error}; only the machine's CAs are trusted"
                );
                Authorities::default()
            }),
            None => Authorities::default(),
        };
        let http = ServiceClient::new(authorities, TIMEOUT).await;
        let mut session = Self {
            http: http.map_err(|error| connection_error(&error))?,
            url: settings.url.clone(),
            token: None,
            lifetime: SESSION_LIFETIME.1,
            cannot_register: false,
        };
        if let Some(path) = &settings.credentials_file {
            session
                .log_in(settings, &read_file("credentials.file", path).await?)
                .await?;
        }
        let query = encode(&[("warehouse", settings.warehouse.as_deref())]);
        let url = format!("{}/config?{query}", settings.url);
        let config = parse(
            &session
                .send(session.http.request(Method::GET, url.trim_end_matches('?')))
                .await?,
        );
        let endpoints = config["endpoints"].as_array().filter(|listed| !listed.is_empty());
        session.cannot_register =
            endpoints.is_some_and(|listed| listed.iter().all(|one| one != REGISTER_ENDPOINT));
        let prefix = config["overrides"]["prefix"]
            .as_str()
            .or_else(|| config["defaults"]["prefix"].as_str());
        let url = format!("{}/{}", settings.url, prefix.unwrap_or_default());
        url.trim_end_matches('/').clone_into(&mut session.url);
        Ok(session)
    }

    /// Gets a token with the contents of the credentials file. No error quotes the file.
    async fn log_in(&mut self, settings: &CatalogSettings, credentials: &str) -> Result<(), String> {
        let [id, secret, token] = ["client.id", "client.secret", "token"].map(|wanted| {
            let mut pairs = credentials
                .trim_start_matches('\u{feff}')
                .lines()
                .filter_map(|line| line.split_once('='));
            let (_, value) = pairs.rfind(|(name, _)| name.trim() == wanted)?;
            Some(value.trim()).filter(|value| !value.is_empty())
        });
        if id.is_some() != secret.is_some() || id.is_some() == token.is_some() {
            return Err("ottla.iceberg.catalog.credentials.file needs either the lines client.id= and client.secret=, or \
                        the line token=".to_owned());
        }
        if let Some(token) = token {
            self.token = Some(token.to_owned());
            return Ok(());
        }
        let form = encode(&[
            ("grant_type", Some("client_credentials")),
            ("client_id", id),
            ("client_secret", secret),
            ("scope", settings.scope.as_deref()),
        ]);
        let request = self.http.request(Method::POST, &settings.oauth_url).body(form);
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let is_own = settings.oauth_url.starts_with(&settings.url);
        let url_key = if is_own { URL_KEY } else { OAUTH_URL_KEY };
        let (status, _, response) = self.exchange(request, url_key).await?;
        let body = parse(&response);
        let token = body["access_token"]
            .as_str()
            .filter(|_| (200..300).contains(&status));
        let token = token.ok_or_else(|| {
            let problem = login_problem(status, &response, secret.unwrap_or_default());
            format!(
                "{} responds with status {status} and {problem}",
                settings.oauth_url
            )
        })?;
        self.token = Some(token.to_owned());
        if let Some(seconds) = body["expires_in"].as_u64() {
            self.lifetime = Duration::from_secs(seconds / 2).clamp(SESSION_LIFETIME.0, SESSION_LIFETIME.1);
        }
        Ok(())
    }

    /// Returns the status, the URL and the body of any response. `url_key` is the key that names the server.
    async fn exchange(
        &self,
        request: RequestBuilder,
        url_key: &str,
    ) -> Result<(u16, Url, Bytes), CatalogError> {
        let response = self.http.send(request).await.map_err(|error| {
            let remedy = error.remedy(url_key, "ottla.iceberg.catalog.ca.file");
            without_status(format!("{error}. {remedy}"))
        })?;
        let (status, url) = (response.status().as_u16(), response.url().clone());
        match http_client::read_body(response, MAX_RESPONSE_BYTES).await {
            Ok(body) => Ok((status, url, body)),
            Err(HttpError::TooLarge(_)) => Err(without_status(format!("the response of {url} is too large"))),
            Err(error) => Err(connection_error(&error)),
        }
    }

    async fn send(&self, mut request: RequestBuilder) -> Result<Bytes, CatalogError> {
        if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }
        let (status, url, body) = self.exchange(request, URL_KEY).await?;
        if (200..300).contains(&status) {
            return Ok(body);
        }
        let problem = request_problem(status, &body, self.token.as_deref().unwrap_or_default());
        Err(CatalogError {
            status: Some(status),
            message: format!("{url} responds with status {status} {problem}"),
        })
    }
}

/// The token endpoint's own cause, and the remedy.
fn login_problem(status: u16, body: &[u8], secret: &str) -> String {
    let Some(error) = OAuthError::parse(body, &[secret]) else {
        return match status {
            300..400 | 404 | 405 | 501 => {
                format!(
                    "no token. Set {OAUTH_URL_KEY} to the token endpoint of the catalog's identity provider"
                )
            }
            429 | 500.. => "no token. Check the server's log".to_owned(),
            _ => format!("no token. Check {CREDENTIALS_KEY} and the ottla.iceberg.catalog.oauth keys"),
        };
    };
    let remedy = error.remedy(CREDENTIALS_KEY, "ottla.iceberg.catalog.oauth.scope");
    let example = match error.code() {
        "invalid_scope" => ", such as PRINCIPAL_ROLE:ALL for Polaris",
        _ => "",
    };
    format!("the error {error}. {remedy}{example}")
}

/// The catalog's own cause, and the remedy.
fn request_problem(status: u16, body: &[u8], token: &str) -> String {
    let error = &parse(body)["error"];
    let parts: Vec<_> = ["type", "message"]
        .iter()
        .filter_map(|part| error[part].as_str())
        .collect();
    let cause = match OAuthError::parse(body, &[token]) {
        Some(error) => error.to_string(),
        None if parts.is_empty() => "no reason".to_owned(),
        None => quote_service(&parts.join(": "), &[token]),
    };
    let mentions = |word: &str| cause.to_lowercase().contains(word);
    let remedy = match status {
        300..400 => "Redirects are not followed, so set ottla.iceberg.catalog.url to the final address",
        400 | 403 if mentions("location") => {
            "Allow the table's location in the catalog's storage settings. Polaris also needs the catalog property \
             polaris.config.allow.unstructured.table.location=true"
        }
        401 | 419 => "Check ottla.iceberg.catalog.credentials.file",
        403 => "Check ottla.iceberg.catalog.credentials.file, and its rights in the catalog",
        400 | 404 if mentions("warehouse") => {
            "Set ottla.iceberg.catalog.warehouse to one of the catalog's warehouses"
        }
        409 => "Ottla tries again. If the conflict stays, remove its cause in the catalog",
        429 | 502..=504 => "Ottla tries again. Check that the catalog is available",
        _ => {
            "Check the ottla.iceberg.catalog keys, and that the catalog can read and write the table's directory"
        }
    };
    format!("({cause}). {remedy}")
}

impl CatalogClient {
    pub(super) fn new(settings: CatalogSettings) -> Self {
        let session = Mutex::new((Err(String::new()), Instant::now()));
        Self { settings, session }
    }

    async fn session(&self) -> Result<Arc<Session>, String> {
        let mut last = self.session.lock().await;
        if Instant::now() >= last.1 {
            let opened = Session::open(&self.settings).await;
            let lifetime = opened
                .as_ref()
                .map_or(SESSION_LIFETIME.0, |session| session.lifetime);
            *last = (opened.map(Arc::new), Instant::now() + lifetime);
        }
        last.0.clone()
    }
}

impl ExternalCatalog for CatalogClient {
    fn namespace(&self) -> &str {
        &self.settings.namespace
    }

    fn request(
        &self,
        method: &'static str,
        path: String,
        body: Option<Value>,
    ) -> BoxFuture<'_, Result<Bytes, CatalogError>> {
        Box::pin(async move {
            let session = self.session().await.map_err(without_status)?;
            if session.cannot_register && path.split('/').nth(2) == Some("register") {
                return Err(without_status(format!(
                    "{} offers no endpoint for registering a table. Use a catalog that does, or let engines use Ottla's own",
                    self.settings.url
                )));
            }
            let method = Method::from_bytes(method.as_bytes()).expect("the publisher uses standard methods");
            let mut request = session.http.request(method, format!("{}/{path}", session.url));
            if let Some(body) = body {
                request = request
                    .header(CONTENT_TYPE, "application/json")
                    .body(body.to_string());
            }
            let result = session.send(request).await;
            if result
                .as_ref()
                .is_err_and(|error| matches!(error.status, None | Some(401 | 419)))
            {
                let mut last = self.session.lock().await;
                last.1 = last.1.min(Instant::now() + SESSION_LIFETIME.0);
            }
            result
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_rejected_login_keeps_its_cause_and_hides_the_secret() {
        let body = json!({"error": "invalid_scope", "error_description": "No scope for hunter2"}).to_string();
        let problem = login_problem(400, body.as_bytes(), "hunter2");
        assert!(problem.starts_with(
            "the error invalid_scope (No scope for [hidden]). Set ottla.iceberg.catalog.oauth.scope"
        ));
        assert!(problem.ends_with("PRINCIPAL_ROLE:ALL for Polaris"), "{problem}");
        assert!(login_problem(404, b"<html>", "hunter2").contains(OAUTH_URL_KEY));
    }

    #[test]
    fn a_rejected_request_keeps_its_cause_and_gets_the_remedy_for_it() {
        for (status, message, remedy) in [
            (
                403,
                "s3://lake/t is not in the list of allowed locations",
                "allow.unstructured.table.location",
            ),
            (403, "The principal may not create tables", "its rights"),
            (
                404,
                "Unable to find warehouse lake",
                "ottla.iceberg.catalog.warehouse",
            ),
            (503, "Overloaded", "is available"),
        ] {
            let body = json!({"error": {"type": "SomeException", "message": format!("{message}, hunter2")}});
            let problem = request_problem(status, body.to_string().as_bytes(), "hunter2");
            let cause = format!("(SomeException: {message}, [hidden]). ");
            assert!(
                problem.starts_with(&cause) && problem.contains(remedy),
                "{problem}"
            );
        }
    }
}
