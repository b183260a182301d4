//! The public keys of the identity provider. A background task loads them at the start and refreshes them, so only a token
//! with an unknown key waits for the provider.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use protocol::Backoff;
use protocol::grpc::v1::SigningKeyStatus;
use reqwest::Url;
use security::sasl::oidc::OidcSettings;
use security::sasl::{InvalidJwksError, KeySet, OAuthBearerSettings};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use super::provider_requests::{JwksLoadError, discover, download, parse_url};

/// The minimum interval between JWKS reloads that are triggered by tokens with an unknown signing key. It is needed
/// because anybody can create such tokens.
const MIN_RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum interval between two periodic JWKS refreshes.
const MIN_REFRESH: Duration = Duration::from_secs(1);
/// The maximum delay before a failed JWKS refresh is retried.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The keys for verifying tokens could not be loaded. Without them the listener cannot tell valid tokens from invalid
/// ones.
#[derive(Debug, thiserror::Error)]
#[error("sasl.oauthbearer.jwks.endpoint.url={url}: {why}")]
pub struct JwksUnavailable {
    url: String,
    why: JwksLoadError,
}

/// The identity provider's keys, loaded from a file or an HTTPS URL.
#[derive(Debug)]
pub(super) struct JwksCache {
    read: watch::Receiver<LoadedJwks>,
    status: watch::Receiver<SigningKeyStatus>,
    /// Wakes the refresh task so that it reloads the keys.
    wanted: Arc<Notify>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Clone, Debug)]
enum JwksSource {
    File(PathBuf),
    Https(Uri),
    /// The URL in the provider's discovery document, which is read again for each load.
    Discovered(OidcSettings),
}

#[derive(Debug)]
struct LoadedJwks {
    keys: Arc<KeySet>,
    /// When the last attempt to load the keys ended.
    tried: Option<Instant>,
    /// Why the last attempt failed. The provider may then have keys that are not among `keys`.
    failure: Option<String>,
}

impl LoadedJwks {
    fn has_just_failed(&self) -> bool {
        self.failure.is_some() && self.tried.is_some_and(|at| at.elapsed() < MIN_RELOAD_INTERVAL)
    }
}

impl JwksCache {
    /// Creates the cache, and reads a key file immediately. Keys from a URL are loaded in the background, because a provider
    /// that is down must not keep the broker from serving its other clients.
    pub(super) fn new(settings: &OAuthBearerSettings) -> Result<Self, JwksUnavailable> {
        let url = source_url(settings);
        let begin = || {
            if let (None, Some(oidc)) = (&settings.jwks_url, &settings.oidc) {
                return Ok((JwksSource::Discovered(oidc.clone()), KeySet::default(), None));
            }
            if let Some(path) = url.strip_prefix("file:") {
                // file:/path and file:///path are the same.
                let path = path.strip_prefix("//").unwrap_or(path);
                let keys = read_file(Path::new(path))?;
                return Ok((JwksSource::File(path.into()), keys, Some(Instant::now())));
            }
            let source = parse_url(&url)?;
            Ok((JwksSource::Https(source), KeySet::default(), None))
        };
        let (source, keys, tried) = begin().map_err(|why| JwksUnavailable {
            url: url.clone(),
            why,
        })?;
        let fetch = move || {
            let source = source.clone();
            async move {
                let url = match source {
                    JwksSource::File(path) => return read_file(&path),
                    JwksSource::Https(url) => url,
                    JwksSource::Discovered(oidc) => parse_url(&discover(&oidc).await?.jwks_uri)?,
                };
                Ok(KeySet::read(&download(&url).await?)?)
            }
        };
        let first = LoadedJwks {
            keys: Arc::new(keys),
            tried,
            failure: None,
        };
        Ok(Self::spawn(first, settings, fetch))
    }

    fn spawn<F>(
        first: LoadedJwks,
        settings: &OAuthBearerSettings,
        fetch: impl Fn() -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = Result<KeySet, JwksLoadError>> + Send + 'static,
    {
        let (report, status) = watch::channel(SigningKeyStatus {
            url: without_secrets(&source_url(settings)),
            keys: first.keys.len() as u32,
            problem: None,
        });
        let (sender, read) = watch::channel(first);
        let wanted = Arc::new(Notify::new());
        let task = supervision::spawn_optional(
            "signing key refresh",
            refresh(sender, report, Arc::clone(&wanted), settings.jwks_refresh, fetch),
        );
        Self {
            read,
            status,
            wanted,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// The identity provider's signing keys as they were last loaded.
    pub(super) fn current(&self) -> Arc<KeySet> {
        Arc::clone(&self.read.borrow().keys)
    }

    /// The state of the keys, for the doctor.
    pub(super) fn status(&self) -> watch::Receiver<SigningKeyStatus> {
        self.status.clone()
    }

    /// Waits for the next reload, and returns its keys or why it failed. After a recent failure, it does not wait.
    pub(super) async fn newest(&self) -> Result<Arc<KeySet>, String> {
        let mut read = self.read.clone();
        let has_just_failed = read.borrow_and_update().has_just_failed();
        if !has_just_failed {
            self.wanted.notify_one();
            // The task lives as long as `self`.
            let _ = read.changed().await;
        }
        let loaded = read.borrow();
        loaded
            .failure
            .clone()
            .map_or_else(|| Ok(Arc::clone(&loaded.keys)), Err)
    }
}

/// Loads the identity provider's keys at the start, periodically, and whenever a login requests it.
async fn refresh<F: Future<Output = Result<KeySet, JwksLoadError>>>(
    read: watch::Sender<LoadedJwks>,
    report: watch::Sender<SigningKeyStatus>,
    wanted: Arc<Notify>,
    period: Duration,
    fetch: impl Fn() -> F,
) {
    let (url, period) = (report.borrow().url.clone(), period.max(MIN_REFRESH));
    let first_retry = Backoff::new(
        MIN_RELOAD_INTERVAL,
        period.clamp(MIN_RELOAD_INTERVAL, RETRY_AFTER),
    );
    let (mut pause, mut retries) = (period, first_retry);
    loop {
        let tried = read.borrow().tried;
        if let Some(tried) = tried {
            let requested = async {
                wanted.notified().await;
                sleep_until(tried + MIN_RELOAD_INTERVAL).await;
            };
            // The timeout is the periodic refresh.
            let _ = timeout(pause, requested).await;
        }
        let fetched = fetch().await;
        let problem = fetched.as_ref().err().map(ToString::to_string);
        let (keys, failure) = match fetched {
            Ok(keys) => {
                info!(
                    url,
                    keys = keys.len(),
                    "loaded the identity provider's signing keys"
                );
                (pause, retries) = (period, first_retry);
                (Arc::new(keys), None)
            }
            // A well-formed set without a usable key withdraws all earlier keys.
            Err(JwksLoadError::Invalid(error @ InvalidJwksError::NoKey)) => {
                warn!(url, %error, "all OAuth tokens are rejected until the identity provider publishes a signing key");
                pause = period.min(RETRY_AFTER);
                (Arc::default(), None)
            }
            Err(error) => {
                warn!(url, %error, "the signing keys (JWKS) of the identity provider cannot be read; any previous \
                    keys stay in use, and clients with other keys must retry");
                pause = retries.advance();
                (Arc::clone(&read.borrow().keys), problem.clone())
            }
        };
        report.send_modify(|status| (status.keys, status.problem) = (keys.len() as u32, problem));
        let tried = Some(Instant::now());
        read.send_replace(LoadedJwks { keys, tried, failure });
    }
}

/// Removes the parts of a URL that may hold a password.
fn without_secrets(url: &str) -> String {
    let Ok(mut url) = Url::parse(url) else {
        return String::new();
    };
    // These fail only for a URL that cannot have a user.
    let _ = (url.set_username(""), url.set_password(None));
    url.set_query(None);
    url.into()
}

/// The URL at which loading the keys begins.
fn source_url(settings: &OAuthBearerSettings) -> String {
    let discovery = || settings.oidc.as_ref().map(OidcSettings::discovery_url);
    settings.jwks_url.clone().or_else(discovery).unwrap_or_default()
}

fn read_file(path: &Path) -> Result<KeySet, JwksLoadError> {
    Ok(KeySet::read(&std::fs::read(path)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: &str = r#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

    fn settings(url: &str) -> OAuthBearerSettings {
        OAuthBearerSettings {
            jwks_url: Some(url.to_owned()),
            oidc: None,
            accepted_clients: Vec::new(),
            jwks_refresh: Duration::from_secs(3600),
            issuer: None,
            audience: None,
            subject_claim: "sub".to_owned(),
            reserved_names: security::sasl::ReservedNames::default(),
            clock_skew: Duration::ZERO,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_key_file_is_reloaded_with_a_rate_limit() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let url = format!("file://{}", file.path().display());
        std::fs::write(&file, KEYS).expect("written");
        let keys = JwksCache::new(&settings(&url)).expect("a key");
        assert_eq!(keys.current().len(), 1);

        let two = KEYS.replace("]}", &format!(",{}", &KEYS[10..]));
        std::fs::write(&file, two).expect("written");
        let started = Instant::now();
        assert_eq!(keys.newest().await.expect("loaded").len(), 2);
        assert_eq!(
            started.elapsed(),
            MIN_RELOAD_INTERVAL,
            "they were read a moment ago"
        );

        std::fs::write(&file, "{}").expect("written");
        keys.newest().await.expect_err("an unknown key may be a new one");
        assert_eq!(keys.current().len(), 2, "what was good stays");

        std::fs::write(&file, KEYS).expect("written");
        tokio::time::sleep(2 * RETRY_AFTER).await;
        assert_eq!(keys.current().len(), 1, "a withdrawn key goes without any login");
    }

    #[tokio::test(start_paused = true)]
    async fn a_set_without_usable_keys_withdraws_all_keys() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, KEYS).expect("written");
        let keys = JwksCache::new(&settings(&format!("file:{}", file.path().display()))).expect("a key");
        let only_secret = r#"{"keys": [{"kty": "oct"}]}"#;
        for (json, expected) in [(r#"{"keys": []}"#, 0), (KEYS, 1), (only_secret, 0)] {
            std::fs::write(&file, json).expect("written");
            tokio::time::advance(MIN_RELOAD_INTERVAL).await;
            assert_eq!(keys.newest().await.expect("loaded").len(), expected, "{json}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_unresponsive_provider_delays_only_tokens_with_unknown_keys() {
        let first = LoadedJwks {
            keys: Arc::new(KeySet::read(KEYS.as_bytes()).expect("a key")),
            tried: Some(Instant::now()),
            failure: None,
        };
        let keys = JwksCache::spawn(first, &settings("https://provider/keys"), std::future::pending);
        let day = Duration::from_hours(24);
        tokio::time::sleep(day).await;
        assert!(timeout(day, keys.newest()).await.is_err());
        assert_eq!(keys.current().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn keys_are_loaded_without_a_login_once_the_provider_is_back() {
        let first = LoadedJwks {
            keys: Arc::default(),
            tried: None,
            failure: None,
        };
        let started = Instant::now();
        let fetch = move || async move {
            if started.elapsed() < RETRY_AFTER {
                return Err(JwksLoadError::Timeout);
            }
            Ok(KeySet::read(KEYS.as_bytes())?)
        };
        let keys = JwksCache::spawn(
            first,
            &settings("https://user:secret@provider/keys?secret"),
            fetch,
        );
        let mut status = keys.status();
        status.changed().await.expect("a first attempt");
        assert_eq!(status.borrow().url, "https://provider/keys");
        assert_eq!(keys.newest().await.err(), status.borrow().problem);
        assert_eq!(
            started.elapsed(),
            Duration::ZERO,
            "a client does not wait to be told to retry"
        );
        tokio::time::sleep(2 * RETRY_AFTER).await;
        assert_eq!(
            (keys.current().len(), status.borrow().problem.is_some()),
            (1, false)
        );
    }

    #[test]
    fn an_unusable_key_source_fails_startup() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let empty = format!("file:{}", file.path().display());
        for (url, says) in [
            (empty.as_str(), "not a JSON Web Key Set"),
            ("file:/does/not/exist", "cannot be read"),
            ("ftp://localhost/keys", "expected file:"),
            ("", "expected file:"),
        ] {
            let error = JwksCache::new(&settings(url)).expect_err(url).to_string();
            assert!(error.contains(says), "{error}");
        }
    }
}
