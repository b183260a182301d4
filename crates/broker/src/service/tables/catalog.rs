//! The HTTP client for the external Iceberg catalog.
//!
//! Credentials go only to the configured URLs: it uses no proxy, and follows neither a redirect nor an address in the
//! catalog's configuration.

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
use transport::http_client::{self, Authorities, HttpError, ServiceClient};

use crate::config::CatalogSettings;

/// The time for a whole request, including the name lookup. Only the catalog's copy waits for it.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long the result of a login is used after a failure, and at most. All tables share it.
const SESSION_LIFETIME: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(300));
const MAX_RESPONSE_BYTES: usize = 32 << 20;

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
        let prefix = config["overrides"]["prefix"]
            .as_str()
            .or_else(|| config["defaults"]["prefix"].as_str());
        let url = format!("{}/{}", settings.url, prefix.unwrap_or_default());
        url.trim_end_matches('/').clone_into(&mut session.url);
        Ok(session)
    }

    /// Gets a token with the contents of the credentials file. No error quotes the file or the token endpoint's response.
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
        let no_token = |status: u16| {
            format!(
                "{} responds with status {status} and no token. Check ottla.iceberg.catalog.credentials.file and the \
                 ottla.iceberg.catalog.oauth keys",
                settings.oauth_url
            )
        };
        let body = self
            .send(request.header(CONTENT_TYPE, "application/x-www-form-urlencoded"))
            .await;
        let body = parse(&body.map_err(|error| error.status.map_or(error.message, no_token))?);
        self.token = Some(
            body["access_token"]
                .as_str()
                .ok_or_else(|| no_token(200))?
                .to_owned(),
        );
        if let Some(seconds) = body["expires_in"].as_u64() {
            self.lifetime = Duration::from_secs(seconds / 2).clamp(SESSION_LIFETIME.0, SESSION_LIFETIME.1);
        }
        Ok(())
    }

    async fn send(&self, mut request: RequestBuilder) -> Result<Bytes, CatalogError> {
        if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }
        let response = self
            .http
            .send(request)
            .await
            .map_err(|error| connection_error(&error))?;
        let (status, url) = (response.status().as_u16(), response.url().clone());
        let body = http_client::read_body(response, MAX_RESPONSE_BYTES).await;
        let body = body.map_err(|error| match error {
            HttpError::TooLarge(_) => without_status(format!("the response of {url} is too large")),
            error => connection_error(&error),
        })?;
        let advice = match status {
            200..300 => return Ok(body),
            300..=399 => "Redirects are not followed, so set ottla.iceberg.catalog.url to the final address",
            401 | 403 | 419 => "Check ottla.iceberg.catalog.credentials.file, and its rights in the catalog",
            _ => {
                "Check the ottla.iceberg.catalog keys, and that the catalog can read and write the table's directory"
            }
        };
        let body = parse(&body);
        let mut cause = body["error"]["message"]
            .as_str()
            .unwrap_or("no reason")
            .replace(char::is_control, " ");
        if let Some(token) = &self.token {
            cause = cause.replace(token, "[hidden]");
        }
        Err(CatalogError {
            status: Some(status),
            message: format!("{url} responds with status {status} ({cause:.1000}). {advice}"),
        })
    }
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
