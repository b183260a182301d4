//! The [`Bucket`] on the `object_store` crate. Every request runs on tiered storage's own runtime.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, MultipartUpload, ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use super::cloud::{CloudConnector, with_cause};
use super::settings::StoreLocation;
use super::{
    Bucket, ListedObject, PartUpload, StoreError, StoreErrorKind, StoreFuture, StoreSettings,
    StoreSettingsError,
};
use crate::metric_names;

/// The time for a read including its retries, plus a second for each MiB. A consumer is waiting for most reads.
const READ_TIMEOUT: Duration = Duration::from_secs(8);
/// The time for a write including its retries. It also bounds a write to a folder whose server hangs.
const WRITE_TIMEOUT: Duration = Duration::from_secs(120);
/// The time for a listing or a bulk deletion, which may take many requests.
const BULK_TIMEOUT: Duration = Duration::from_secs(900);

/// A client for the configured store. Clones share its connections.
#[derive(Clone)]
pub(crate) struct StoreClient {
    store: Arc<Mutex<Arc<dyn ObjectStore>>>,
    /// `None` for a folder.
    connector: Option<Arc<CloudConnector>>,
    url: Arc<str>,
    runtime: Handle,
}

/// The library's own output would include the credentials.
impl std::fmt::Debug for StoreClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreClient")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

impl StoreClient {
    /// Creates the client, and the folder if the store is one. It sends no request. Blocks on the disk.
    pub(crate) fn open(settings: &StoreSettings, runtime: Handle) -> Result<Self, StoreSettingsError> {
        let failed = |error: &dyn std::fmt::Display| {
            StoreSettingsError(format!("cannot use ottla.tier.url={}: {error}", settings.url))
        };
        let mut connector = None;
        let store: Arc<dyn ObjectStore> = match &settings.location {
            StoreLocation::Folder(path) => {
                std::fs::create_dir_all(path).map_err(|error| failed(&error))?;
                let folder = LocalFileSystem::new_with_prefix(path).map_err(|error| failed(&error))?;
                Arc::new(folder.with_fsync(true).with_automatic_cleanup(true))
            }
            StoreLocation::Cloud(cloud) => {
                let built = connector
                    .insert(Arc::new(CloudConnector::new(Arc::clone(cloud))))
                    .connect_if_changed();
                built
                    .map_err(|error| failed(&error))?
                    .expect("a new connector has built no client")
            }
        };
        Ok(Self {
            store: Arc::new(Mutex::new(store)),
            connector,
            url: settings.url.as_str().into(),
            runtime,
        })
    }

    fn current(&self) -> Arc<dyn ObjectStore> {
        Arc::clone(&self.store.lock())
    }

    /// Starts an operation on the store's runtime. Dropping the result cancels it.
    fn run<T: Send + 'static>(
        &self,
        operation: &'static str,
        key: &str,
        timeout: Duration,
        request: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> StoreFuture<T> {
        let (object, connector) = (format!("{}/{key}", self.url), self.connector.clone());
        let task = self
            .runtime
            .spawn(async move { tokio::time::timeout(timeout, request).await });
        let result = AbortOnDropHandle::new(task).map(move |result| {
            let (kind, cause) = match result {
                Ok(Ok(Ok(value))) => return Ok(value),
                Ok(Ok(Err(error))) => classify(&error, operation == "read"),
                Ok(Err(_elapsed)) => (
                    StoreErrorKind::Unavailable,
                    format!("no response within {} s", timeout.as_secs()),
                ),
                Err(error) => (StoreErrorKind::Unavailable, error.to_string()),
            };
            if let Some(connector) = connector {
                connector.learn(operation, &cause);
            }
            if kind != StoreErrorKind::Missing {
                metrics::counter!(metric_names::STORE_ERRORS, "operation" => operation).increment(1);
            }
            Err(StoreError::new(kind, operation, &object, cause))
        });
        result.boxed()
    }
}

/// Returns an error's class and its cause. Listings and bulk deletions report every HTTP status as a generic error.
fn classify(error: &Error, is_read: bool) -> (StoreErrorKind, String) {
    let text = with_cause(error);
    let mentions = |words: &[&str]| words.iter().any(|word| text.contains(word));
    if mentions(&["NoSuchBucket", "ContainerNotFound"]) {
        return (StoreErrorKind::NoBucket, "the bucket does not exist".to_owned());
    }
    let is_denied = matches!(
        error,
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. }
    );
    if is_denied
        || mentions(&[
            "403 Forbidden",
            "401 Unauthorized",
            "Permission denied",
            "Read-only file system",
            "ExpiredToken",
        ])
    {
        // The rest of the response repeats the request, including the access key id.
        let code = text
            .split_once("<Code>")
            .and_then(|(_, rest)| rest.split_once("</Code>"));
        let code = code.map_or_else(String::new, |(code, _)| format!(" ({code})"));
        return (StoreErrorKind::Denied, format!("access is denied{code}"));
    }
    if is_read && matches!(error, Error::NotFound { .. }) {
        return (StoreErrorKind::Missing, "the object does not exist".to_owned());
    }
    if is_read
        && mentions(&[
            "416 Range Not Satisfiable",
            "416 Requested Range",
            "Requested range was invalid",
        ])
    {
        return (StoreErrorKind::Damaged, "the object is too short".to_owned());
    }
    if mentions(&["invalid peer certificate"]) {
        return (StoreErrorKind::Untrusted, text);
    }
    (StoreErrorKind::Unavailable, text)
}

impl Bucket for StoreClient {
    fn reload(&self) -> StoreFuture<()> {
        let Some(connector) = self.connector.clone() else {
            return std::future::ready(Ok(())).boxed();
        };
        let (client, task) = (
            self.clone(),
            self.runtime
                .spawn_blocking(move || connector.connect_if_changed()),
        );
        Box::pin(async move {
            let built = task.await.unwrap_or_else(|error| Err(error.to_string()));
            if let Some(store) =
                built.map_err(|why| StoreError::new(StoreErrorKind::Denied, "use", &client.url, why))?
            {
                tracing::info!(
                    "reconnected to the object store with changed credentials, certificates or request options"
                );
                *client.store.lock() = store;
            }
            Ok(())
        })
    }

    fn put(&self, key: &str, bytes: Bytes) -> StoreFuture<()> {
        let (store, path) = (self.current(), Path::parse(key));
        self.run("write", key, WRITE_TIMEOUT, async move {
            let length = bytes.len() as u64;
            store.put(&path?, bytes.into()).await?;
            metrics::counter!(metric_names::UPLOADED_BYTES).increment(length);
            Ok(())
        })
    }

    fn begin_upload(&self, key: &str) -> StoreFuture<Box<dyn PartUpload>> {
        let (client, path, owned_key) = (self.clone(), Path::parse(key), key.to_owned());
        self.run("write", key, WRITE_TIMEOUT, async move {
            let upload = client.current().put_multipart(&path?).await?;
            let upload: Box<dyn PartUpload> = Box::new(MultipartWrite {
                client,
                key: owned_key,
                upload,
            });
            Ok(upload)
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        let (store, path) = (self.current(), Path::parse(key));
        let timeout = READ_TIMEOUT + Duration::from_secs(range.end.saturating_sub(range.start) >> 20);
        self.run("read", key, timeout, async move {
            let bytes = store.get_range(&path?, range).await?;
            metrics::counter!(metric_names::DOWNLOADED_BYTES).increment(bytes.len() as u64);
            Ok(bytes)
        })
    }

    fn list(&self, directory: &str, limit: usize) -> StoreFuture<Vec<ListedObject>> {
        let (store, path) = (self.current(), Path::parse(directory));
        self.run("list", directory, BULK_TIMEOUT, async move {
            let listed = store
                .list(Some(&path?))
                .take(limit)
                .map_ok(|object| ListedObject {
                    key: object.location.into(),
                    bytes: object.size,
                    modified_ms: object.last_modified.timestamp_millis(),
                });
            listed.try_collect().await
        })
    }

    fn list_directories(&self, directory: &str) -> StoreFuture<Vec<String>> {
        let (store, path) = (self.current(), Path::parse(directory));
        self.run("list", directory, BULK_TIMEOUT, async move {
            let listed = store.list_with_delimiter(Some(&path?)).await?;
            Ok(listed.common_prefixes.into_iter().map(String::from).collect())
        })
    }

    fn delete(&self, keys: Vec<String>) -> StoreFuture<()> {
        let (store, first) = (self.current(), keys.first().cloned().unwrap_or_default());
        self.run("delete", &first, BULK_TIMEOUT, async move {
            let paths = futures::stream::iter(keys).map(|key| Ok(Path::parse(key)?));
            let mut results = store.delete_stream(paths.boxed());
            while let Some(result) = results.next().await {
                match result {
                    Ok(_) | Err(Error::NotFound { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })
    }
}

struct MultipartWrite {
    client: StoreClient,
    key: String,
    upload: Box<dyn MultipartUpload>,
}

impl PartUpload for MultipartWrite {
    fn put_part(&mut self, bytes: Bytes) -> StoreFuture<()> {
        let length = bytes.len() as u64;
        let part = self.upload.put_part(bytes.into());
        self.client.run("write", &self.key, WRITE_TIMEOUT, async move {
            part.await?;
            metrics::counter!(metric_names::UPLOADED_BYTES).increment(length);
            Ok(())
        })
    }

    fn complete(self: Box<Self>) -> StoreFuture<()> {
        let Self {
            client,
            key,
            mut upload,
        } = *self;
        client.run("write", &key, WRITE_TIMEOUT, async move {
            let completed = upload.complete().await;
            if completed.is_err() {
                // If this fails too, the bucket's lifecycle rule removes the parts.
                let _ = upload.abort().await;
            }
            completed.map(drop)
        })
    }

    fn abort(self: Box<Self>) -> StoreFuture<()> {
        let Self {
            client,
            key,
            mut upload,
        } = *self;
        client.run("delete", &key, READ_TIMEOUT, async move { upload.abort().await })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::ObjectWriter;

    #[tokio::test]
    async fn a_folder_keeps_the_contract_of_a_bucket() {
        let dir = tempfile::tempdir().unwrap();
        let settings = StoreSettings {
            url: "folder".to_owned(),
            location: StoreLocation::Folder(dir.path().join("new")),
        };
        let client = StoreClient::open(&settings, Handle::current()).unwrap();
        let mut writer = ObjectWriter::new(&client, "a/b/parts", 4);
        writer.write(b"0123456789").await.unwrap();
        assert_eq!(client.list("a", 9).await.unwrap(), []);
        writer.finish().await.unwrap();
        assert_eq!(client.get("a/b/parts", 3..20).await.unwrap(), "3456789");
        assert_eq!(client.list_directories("").await.unwrap(), ["a"]);
        assert_eq!(client.list("a", 9).await.unwrap()[0].key, "a/b/parts");
        assert_eq!(
            client.get("a/b/parts", 10..20).await.unwrap_err().kind,
            StoreErrorKind::Damaged
        );
        assert!(client.get("../outside", 0..1).await.is_err());

        client
            .delete(vec!["a/b/parts".to_owned(), "a/absent".to_owned()])
            .await
            .unwrap();
        let missing = client.get("a/b/parts", 0..1).await.unwrap_err();
        assert_eq!(missing.kind, StoreErrorKind::Missing);
        assert!(
            missing
                .to_string()
                .starts_with("cannot read folder/a/b/parts: the object does not exist. Restore")
        );
    }
}
