//! The HTTP client for one Connect cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::{Method, StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::grpc::v1::{ConnectorAction, ConnectorSummary, DescribeConnectorResponse};
use reqwest::RequestBuilder;
use serde_json::Value;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tonic::{Code, Status};
use transport::http_client::{Authorities, SendError, ServiceClient, read_body};

use super::listing::Listing;
use broker::config::ConnectCluster;

/// The timeout for one request to one worker, from the name lookup to the last byte.
const TIMEOUT: Duration = Duration::from_secs(15);
const MAX_CONCURRENT_CALLS: usize = 4;
const MAX_LISTING_BYTES: usize = 16 << 20;
const MAX_ERROR_BYTES: usize = 64 << 10;
/// One request returns the traces together with the settings whose values must be removed from them.
const LISTING_PATH: &str = "/connectors?expand=status&expand=info";
const PATH_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A validated request to pause, resume or restart.
#[derive(Debug)]
pub(crate) struct Change {
    connector: String,
    method: Method,
    path: String,
}

impl Change {
    pub(crate) fn new(connector: &str, action: ConnectorAction, task: Option<u32>) -> Result<Self, Status> {
        // URL parsers resolve dot segments even if they are percent-encoded.
        if matches!(connector, "" | "." | "..") {
            return Err(Status::invalid_argument(format!(
                "a URL cannot name the connector {connector:?}. Create the connector under another name"
            )));
        }
        let (method, operation) = match (action, task) {
            (ConnectorAction::Pause, None) => (Method::PUT, "pause".to_owned()),
            (ConnectorAction::Resume, None) => (Method::PUT, "resume".to_owned()),
            (ConnectorAction::Restart, None) => (Method::POST, "restart?includeTasks=true".to_owned()),
            (ConnectorAction::Restart, Some(task)) => (Method::POST, format!("tasks/{task}/restart")),
            _ => {
                return Err(Status::invalid_argument(
                    "the action must be CONNECTOR_ACTION_RESTART or, without a task, CONNECTOR_ACTION_PAUSE or \
                     CONNECTOR_ACTION_RESUME",
                ));
            }
        };
        let segment = utf8_percent_encode(connector, PATH_SEGMENT);
        Ok(Self {
            connector: connector.to_owned(),
            method,
            path: format!("/connectors/{segment}/{operation}"),
        })
    }
}

/// Each Connect cluster has its own connections and limit of calls, so one that hangs does not delay another.
#[derive(Debug)]
pub(crate) struct ConnectClient {
    cluster: ConnectCluster,
    http: OnceCell<ServiceClient>,
    calls: Arc<Semaphore>,
    /// The index of the worker to try first. It advances when that worker does not deliver a list.
    preferred: AtomicUsize,
}

/// The resources of one call. Blocking tasks share it, so that they still count after the caller has disconnected.
struct Call {
    http: ServiceClient,
    /// The user and the password.
    login: Option<(String, String)>,
    _permit: OwnedSemaphorePermit,
}

/// Selects the next worker when it is dropped. That includes a cancelled call: otherwise a caller or a load balancer with a
/// shorter timeout than [`TIMEOUT`] would never get past a worker that hangs.
struct Failover<'a> {
    preferred: &'a AtomicUsize,
    next: usize,
}

impl Drop for Failover<'_> {
    fn drop(&mut self) {
        self.preferred.store(self.next, Ordering::Relaxed);
    }
}

impl ConnectClient {
    pub(crate) fn new(cluster: &ConnectCluster) -> Self {
        Self {
            cluster: cluster.clone(),
            http: OnceCell::new(),
            calls: Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS)),
            preferred: AtomicUsize::new(0),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.cluster.name
    }

    pub(crate) async fn list(&self) -> Result<Vec<ConnectorSummary>, Status> {
        let call = self.begin().await?;
        let (_, listing) = self.read(&call).await?;
        call.blocking(move |_| Ok(listing.summaries())).await
    }

    pub(crate) async fn describe(&self, connector: String) -> Result<DescribeConnectorResponse, Status> {
        let call = self.begin().await?;
        let (_, listing) = self.read(&call).await?;
        call.blocking(move |call| listing.describe(&connector, call.password()))
            .await
    }

    /// Sends the change once, to a worker that has just listed the connector.
    pub(crate) async fn alter(&self, change: Change) -> Result<(), Status> {
        let Change {
            connector,
            method,
            path,
        } = change;
        let call = self.begin().await?;
        let (worker, listing) = self.read(&call).await?;
        let secrets = call
            .blocking(move |call| listing.secrets(&connector, call.password()))
            .await?;
        let request = call
            .request(method, worker, &path)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::CONTENT_LENGTH, "0");
        let response = call.http.send(request).await.map_err(|error| {
            if error.is_unsent() {
                Status::unavailable(format!("{worker}: {}", unreached(&error)))
            } else {
                unconfirmed(worker, &error.to_string())
            }
        })?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        // A load balancer in front of the worker may have forwarded the request.
        if matches!(status.as_u16(), 502..=504) {
            return Err(unconfirmed(worker, &explain(status)));
        }
        let body = read_body(response, MAX_ERROR_BYTES).await.unwrap_or_default();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let message = secrets.hide_in_message(body["message"].as_str().unwrap_or_default());
        let code = match status {
            StatusCode::NOT_FOUND => Code::NotFound,
            StatusCode::CONFLICT => Code::Aborted,
            // A 401 or 403 concerns the broker's login, not the caller's.
            _ => Code::FailedPrecondition,
        };
        let text = format!("{worker}: {}. {message}", explain(status));
        Err(Status::new(code, text.trim_end()))
    }

    async fn begin(&self) -> Result<Arc<Call>, Status> {
        let Ok(Ok(permit)) = timeout(TIMEOUT, Arc::clone(&self.calls).acquire_owned()).await else {
            return Err(Status::unavailable(format!(
                "the Connect cluster {} has not responded to earlier requests yet. Check its workers",
                self.name()
            )));
        };
        let http = self.http.get_or_try_init(|| http_client(&self.cluster)).await?;
        let login = match &self.cluster.credentials_file {
            Some(path) => find_login(&read_file("credentials.file", path).await?, self.name())?,
            None => None,
        };
        Ok(Arc::new(Call {
            http: http.clone(),
            login,
            _permit: permit,
        }))
    }

    /// Returns the first worker that lists the connectors, and its list.
    async fn read(&self, call: &Arc<Call>) -> Result<(&str, Listing), Status> {
        let workers = &self.cluster.workers;
        let first = self.preferred.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        for attempt in 0..workers.len() {
            let index = (first + attempt) % workers.len();
            let worker = workers[index].as_str();
            let failover = Failover {
                preferred: &self.preferred,
                next: index + 1,
            };
            match call.read(worker).await {
                Ok(listing) => {
                    std::mem::forget(failover);
                    return Ok((worker, listing));
                }
                Err(why) => failures.push(format!("{worker}: {why}")),
            }
        }
        Err(Status::unavailable(failures.join("; ")))
    }
}

impl Call {
    fn password(&self) -> &str {
        self.login.as_ref().map_or("", |(_, password)| password.as_str())
    }

    fn request(&self, method: Method, worker: &str, path: &str) -> RequestBuilder {
        let request = self.http.request(method, format!("{worker}{path}"));
        let request = request.header(header::ACCEPT, "application/json");
        match &self.login {
            Some((user, password)) => request.basic_auth(user, Some(password)),
            None => request,
        }
    }

    /// No error quotes the response, because the secrets that it may contain are not known yet.
    async fn read(self: &Arc<Self>, worker: &str) -> Result<Listing, String> {
        let response = self
            .http
            .send(self.request(Method::GET, worker, LISTING_PATH))
            .await;
        let response = response.map_err(|error| unreached(&error))?;
        if !response.status().is_success() {
            return Err(explain(response.status()));
        }
        let body = read_body(response, MAX_LISTING_BYTES)
            .await
            .map_err(|error| error.to_string())?;
        let listing = self.blocking(move |_| Listing::parse(&body)).await;
        listing.map_err(|status| status.message().to_owned())
    }

    /// Keeps work on a large response off the threads that serve clients.
    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let call = Arc::clone(self);
        let result = tokio::task::spawn_blocking(move || work(&call)).await;
        result.map_err(|_| Status::internal("the response of Kafka Connect could not be processed"))?
    }
}

fn unreached(error: &SendError) -> String {
    let remedy = error.remedy("ottla.connect.urls", "ottla.connect.ca.file");
    format!("{error}. {remedy}")
}

async fn http_client(cluster: &ConnectCluster) -> Result<ServiceClient, Status> {
    let uses_tls = !cluster.workers.iter().all(|url| url.starts_with("http:"));
    let authorities = match cluster.ca_file.as_ref().filter(|_| uses_tls) {
        Some(path) => Authorities::from_pem(&read_file("ca.file", path).await?)
            .map_err(|error| Status::failed_precondition(format!("ottla.connect.ca.file={path} {error}")))?,
        None => Authorities::default(),
    };
    let built = ServiceClient::new(authorities, TIMEOUT).await;
    built.map_err(|error| Status::failed_precondition(format!("{error}. Check ottla.connect.ca.file")))
}

async fn read_file(key: &str, path: &str) -> Result<String, Status> {
    let text = tokio::fs::read_to_string(path).await;
    text.map_err(|error| Status::failed_precondition(format!("cannot read ottla.connect.{key}: {error}")))
}

/// Finds a cluster's user and password in the credentials file. The error does not quote the file.
fn find_login(file: &str, cluster: &str) -> Result<Option<(String, String)>, Status> {
    let lines = file.trim_start_matches('\u{feff}').lines();
    let mut entries = lines.filter_map(|line| line.split_once('='));
    let Some((_, login)) = entries.rfind(|(name, _)| name.trim() == cluster) else {
        return Ok(None);
    };
    let (user, password) = login.trim().split_once(':').ok_or_else(|| {
        Status::failed_precondition(format!(
            "ottla.connect.credentials.file needs a line of the form {cluster}=USER:PASSWORD"
        ))
    })?;
    Ok(Some((user.to_owned(), password.to_owned())))
}

fn unconfirmed(worker: &str, cause: &str) -> Status {
    Status::deadline_exceeded(format!(
        "{worker} did not confirm the change, but may have made it. Check the connector's state. The cause: {cause}"
    ))
}

fn explain(status: StatusCode) -> String {
    let advice = match status.as_u16() {
        300..=399 => "Redirects are not followed, so put the final address in ottla.connect.urls",
        401 | 403 => "Check this cluster's line NAME=USER:PASSWORD in ottla.connect.credentials.file",
        409 => "Try again when the workers have finished rebalancing",
        _ => "See the worker's log",
    };
    format!("HTTP status {status}. {advice}")
}

#[cfg(test)]
mod tests {
    use percent_encoding::percent_decode_str;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_name_is_one_path_segment_or_is_rejected(name in r"[./\\?#%2eE; \t\né]{0,6}") {
            if let Ok(change) = Change::new(&name, ConnectorAction::Pause, None) {
                let url = reqwest::Url::parse(&format!("http://localhost{}", change.path)).unwrap();
                let segments = url.path_segments().unwrap();
                let decoded: Vec<_> = segments.map(|part| percent_decode_str(part).decode_utf8_lossy()).collect();
                assert_eq!(decoded, ["connectors", name.as_str(), "pause"]);
            } else {
                assert!(["", ".", ".."].contains(&name.as_str()));
            }
        }
    }

    #[test]
    fn a_cluster_gets_only_its_own_login() {
        let file = "\u{feff}main = ottla:a:b=c\r\n#other=old:old\nbroken=MARKER\n";
        assert_eq!(
            find_login(file, "main").unwrap(),
            Some(("ottla".to_owned(), "a:b=c".to_owned()))
        );
        assert_eq!(find_login(file, "other").unwrap(), None);
        assert!(
            !find_login(file, "broken")
                .unwrap_err()
                .message()
                .contains("MARKER")
        );
    }
}
