//! The client for a link's source cluster, and the reloading of its credentials.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use kafka_client::{ClientError, ClientSettings, KafkaClient};
use protocol::ClusterId;
use protocol::grpc::v1::MirrorLinkSettings;
use tokio::time::Instant;

use super::{MirrorOperationError, OperationResult};

/// The maximum size of a client properties file.
const MAX_FILE_BYTES: u64 = 1 << 20;
/// The shortest time between two checks of whether the file has changed.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// How long a read retries. It is short, because the link repeats its reads anyway and reports their errors.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads the client settings that a link names, and returns them with the time at which their file was modified.
///
/// The address of a source with credentials comes from the same file as the credentials. A caller of the admin API can
/// therefore not make a broker send the secrets in one of its files to a server of the caller's choice.
pub(super) async fn client_settings(
    link: &MirrorLinkSettings,
) -> OperationResult<(ClientSettings, Option<SystemTime>)> {
    let (file, servers) = (link.source_config.clone(), link.source_servers.clone());
    let read = tokio::task::spawn_blocking(move || {
        if file.is_empty() == servers.is_empty() {
            return Err(
                "a link needs either a client properties file or the source's bootstrap servers".to_owned(),
            );
        }
        if file.is_empty() {
            let settings = ClientSettings::from_properties(&HashMap::new(), Some(&servers));
            return Ok((settings.map_err(|error| error.to_string())?, None));
        }
        let path = Path::new(&file);
        if !path.is_absolute() {
            return Err(format!(
                "{file:?} is not an absolute path; every broker reads the file at that path"
            ));
        }
        let found = std::fs::metadata(path).map_err(|error| {
            format!("cannot read {file:?}: {error}; the file must be at that path on every broker")
        })?;
        // Files in /proc have size 0, whatever they contain.
        if !found.is_file() || !(1..=MAX_FILE_BYTES).contains(&found.len()) {
            return Err(format!(
                "{file:?} is not a regular file of 1 to {MAX_FILE_BYTES} bytes"
            ));
        }
        // A producer chooses the text in a segment or journal, and its placeholders could then read any other file.
        // Every such file has a NUL byte in its first header.
        if std::fs::read(path).is_ok_and(|bytes| bytes.contains(&0)) {
            return Err(format!("{file:?} is not a text file"));
        }
        let settings = ClientSettings::read(path, None).map_err(|error| error.to_string())?;
        Ok((settings, found.modified().ok()))
    });
    let read = read.await.unwrap_or_else(|error| Err(error.to_string()));
    let (mut settings, modified) = read.map_err(MirrorOperationError::Settings)?;
    settings.retry_timeout = RETRY_TIMEOUT;
    Ok((settings, modified))
}

/// A client that is replaced when its file changes or the source rejects it. It is kept after other errors, because a
/// new client knows only the bootstrap servers, which may be the brokers that are down.
#[derive(Debug)]
pub(super) struct SourceCluster {
    settings: Arc<MirrorLinkSettings>,
    cluster_id: ClusterId,
    current: tokio::sync::Mutex<Option<LoadedClient>>,
    was_rejected: AtomicBool,
}

#[derive(Debug)]
struct LoadedClient {
    client: KafkaClient,
    modified: Option<SystemTime>,
    checked: Instant,
}

impl SourceCluster {
    pub(super) fn new(settings: Arc<MirrorLinkSettings>, cluster_id: ClusterId) -> Self {
        Self {
            settings,
            cluster_id,
            current: tokio::sync::Mutex::default(),
            was_rejected: AtomicBool::new(false),
        }
    }

    /// Returns the client. A file that has become unreadable is an error only if a new client is needed.
    pub(super) async fn client(&self) -> OperationResult<KafkaClient> {
        let mut current = self.current.lock().await;
        if let Some(loaded) = current.as_mut() {
            if loaded.checked.elapsed() < RELOAD_INTERVAL {
                return Ok(loaded.client.clone());
            }
            loaded.checked = Instant::now();
            let found = tokio::fs::metadata(&self.settings.source_config).await;
            let has_changed = found.is_ok_and(|found| found.modified().ok() != loaded.modified);
            if !self.was_rejected.swap(false, Ordering::Relaxed) && !has_changed {
                return Ok(loaded.client.clone());
            }
        }
        let (settings, modified) = client_settings(&self.settings).await?;
        let client = KafkaClient::for_cluster(settings, self.cluster_id.clone());
        *current = Some(LoadedClient {
            client: client.clone(),
            modified,
            checked: Instant::now(),
        });
        Ok(client)
    }

    /// Notes a failed call. If TLS or SASL failed, the key stores and secrets that the file refers to are read again.
    pub(super) fn on_error(&self, error: &ClientError) {
        if matches!(
            error,
            ClientError::Tls { .. } | ClientError::Authentication { .. }
        ) {
            self.was_rejected.store(true, Ordering::Relaxed);
        }
    }
}
