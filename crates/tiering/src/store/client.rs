//! The [`Bucket`] on the `object_store` crate. Every request runs on tiered storage's own runtime.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, GetOptions, GetResultPayload, MultipartUpload, ObjectStore, ObjectStoreExt};
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::causes::{UNOPENED, classify};
use super::cloud::CloudConnector;
use super::folder::{Folder, read_in_steps, write_in_steps};
use super::link::Link;
use super::progress::{Load, Stalled, run_while_advancing};
use super::settings::StoreLocation;
use super::timeouts::{Operation, READ_TIMEOUT};
use super::{
    Bucket, LinkTotals, ListedObject, PartUpload, StoreError, StoreErrorKind, StoreFuture, StoreSettings,
};
use crate::metric_names;

/// How long the running downloads may be silent before another one starts beside them.
const DOWNLOAD_IDLE_LIMIT: Duration = Duration::from_secs(2);

/// A client for the configured store. Clones share its connections.
#[derive(Clone)]
pub(crate) struct StoreClient {
    /// `None` until the store has been opened. The lock is held while it is opened.
    store: Arc<Mutex<Option<OpenStore>>>,
    connector: Connector,
    url: Arc<str>,
    runtime: Handle,
    uploads: Arc<Link>,
    downloads: Arc<Link>,
    /// When any operation last succeeded.
    last_success: Arc<parking_lot::Mutex<Instant>>,
}

/// The library's handle for the store.
#[derive(Clone)]
pub(super) struct OpenStore {
    pub(super) objects: Arc<dyn ObjectStore>,
    /// The same store, if it is a folder on the file system of a log directory.
    pub(super) beside_logs: Option<Arc<LocalFileSystem>>,
}

#[derive(Clone)]
enum Connector {
    Folder(Arc<Folder>),
    Cloud(Arc<CloudConnector>),
}

impl Connector {
    /// Creates the folder, or builds a client for the bucket unless it would equal the last one. Blocks on the disk.
    fn connect(&self) -> Result<Option<OpenStore>, String> {
        match self {
            Self::Folder(folder) => folder.open().map(Some),
            Self::Cloud(cloud) => Ok(cloud.connect_if_changed()?.map(|objects| OpenStore {
                objects,
                beside_logs: None,
            })),
        }
    }

    /// Ends every write. A bucket has no directories, so its objects are already durable.
    async fn make_durable(&self, key: &str) -> Result<(), Error> {
        match self {
            Self::Folder(folder) => folder.sync_directories(key).await,
            Self::Cloud(_) => Ok(()),
        }
    }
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
    /// Creates the client. The first operation opens the store, so that a missing mount or credentials file is an outage like
    /// any other. `log_devices` are the device ids of the broker's log directories.
    pub(crate) fn new(settings: &StoreSettings, log_devices: Vec<u64>, runtime: Handle) -> Self {
        Self {
            store: Arc::default(),
            connector: match &settings.location {
                StoreLocation::Folder(path) => Connector::Folder(Arc::new(Folder {
                    root: path.clone(),
                    log_devices,
                })),
                StoreLocation::Cloud(cloud) => {
                    Connector::Cloud(Arc::new(CloudConnector::new(Arc::clone(cloud))))
                }
            },
            url: settings.url.as_str().into(),
            runtime,
            uploads: Link::new(None),
            downloads: Link::new(Some(DOWNLOAD_IDLE_LIMIT)),
            last_success: Arc::new(parking_lot::Mutex::new(Instant::now())),
        }
    }

    /// Returns the open store. It opens the store if necessary, and with `reload` if its inputs have changed.
    async fn open(&self, reload: bool) -> Result<OpenStore, String> {
        let mut store = Arc::clone(&self.store).lock_owned().await;
        if let Some(store) = store.as_ref().filter(|_| !reload) {
            return Ok(store.clone());
        }
        let connector = self.connector.clone();
        // The task keeps the lock if the caller gives up, so a mount that hangs takes only one thread.
        let task = self.runtime.spawn_blocking(move || {
            if let Some(opened) = connector.connect()?
                && store.replace(opened).is_some()
            {
                tracing::info!(
                    "reconnected to the object store with changed credentials, certificates or request options"
                );
            }
            Ok(store.clone().expect("the first connection builds a client"))
        });
        task.await.unwrap_or_else(|error| Err(error.to_string()))
    }

    /// Like [`Self::run`], for a request that needs the open store.
    fn run_on_store<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        operation: Operation,
        key: &str,
        load: Option<Load<T>>,
        request: impl FnOnce(OpenStore) -> F + Send + 'static,
    ) -> StoreFuture<T> {
        let client = self.clone();
        self.run(operation, key, load, async move {
            let store = client.open(false).await.map_err(|why| Error::Generic {
                store: UNOPENED,
                source: why.into(),
            })?;
            request(store).await
        })
    }

    /// Starts an operation on the store's runtime. Dropping the result cancels it.
    fn run<T: Send + 'static>(
        &self,
        operation: Operation,
        key: &str,
        load: Option<Load<T>>,
        request: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> StoreFuture<T> {
        let (object, client) = (format!("{}/{key}", self.url), self.clone());
        let task = supervision::spawn_contained_on(&self.runtime, "object store request", async move {
            match run_while_advancing(load, |last| client.deadline(operation, last), request).await {
                Ok(Ok(value)) => {
                    *client.last_success.lock() = Instant::now();
                    Ok(value)
                }
                Ok(Err(error)) => Err(classify(&error, matches!(operation, Operation::Read(_)))),
                Err(stalled) => Err(client.explain(stalled)),
            }
        });
        let (connector, operation) = (self.connector.clone(), operation.name());
        let result = AbortOnDropHandle::new(task).map(move |result| {
            let (kind, cause) = match result {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(failure)) => failure,
                Err(error) => (StoreErrorKind::Unavailable, error.to_string()),
            };
            if let Connector::Cloud(cloud) = connector {
                cloud.learn(operation, &cause);
            }
            if kind != StoreErrorKind::Missing {
                metrics::counter!(metric_names::STORE_ERRORS, "operation" => operation).increment(1);
            }
            Err(StoreError::new(kind, operation, &object, cause))
        });
        result.boxed()
    }

    fn deadline(&self, operation: Operation, last_advance: Instant) -> Instant {
        match &self.connector {
            Connector::Folder(_) => operation.folder_deadline(last_advance, *self.last_success.lock()),
            Connector::Cloud(cloud) => cloud
                .rate_limits
                .extend(operation.bucket_deadline(last_advance), last_advance),
        }
    }

    fn explain(&self, Stalled { since }: Stalled) -> (StoreErrorKind, String) {
        let seconds = since.elapsed().as_secs();
        match &self.connector {
            Connector::Cloud(cloud) if cloud.rate_limits.was_limited_since(since) => (
                StoreErrorKind::RateLimited,
                format!("the request was not accepted within {seconds} s"),
            ),
            _ => (
                StoreErrorKind::Unavailable,
                format!("no response within {seconds} s"),
            ),
        }
    }

    fn upload_load(&self, bytes: u64, upload_began: Option<Instant>) -> Load<()> {
        Load {
            link: Arc::clone(&self.uploads),
            max_bytes: bytes,
            upload_began,
            size_of: |()| None,
        }
    }
}

impl Bucket for StoreClient {
    fn download_window(&self) -> u64 {
        self.downloads.window_bytes()
    }

    fn upload_totals(&self) -> LinkTotals {
        self.uploads.totals()
    }

    fn reload(&self) -> StoreFuture<()> {
        let client = self.clone();
        Box::pin(async move {
            if let Connector::Cloud(_) = client.connector {
                let opened = tokio::time::timeout(READ_TIMEOUT, client.open(true)).await;
                opened
                    .unwrap_or_else(|_| {
                        Err("reading the credentials and certificates takes too long".to_owned())
                    })
                    .map_err(|why| StoreError::new(StoreErrorKind::Denied, "use", &client.url, why))?;
            }
            Ok(())
        })
    }

    fn put(&self, key: &str, bytes: Bytes) -> StoreFuture<()> {
        let (connector, path, owned_key) = (self.connector.clone(), Path::parse(key), key.to_owned());
        let length = bytes.len() as u64;
        let load = Some(self.upload_load(length, None));
        self.run_on_store(Operation::Write(length), key, load, move |store| async move {
            match store.beside_logs {
                Some(folder) => write_in_steps(folder.path_to_filesystem(&path?)?, bytes).await?,
                None => drop(store.objects.put(&path?, bytes.into()).await?),
            }
            connector.make_durable(&owned_key).await?;
            metrics::counter!(metric_names::UPLOADED_BYTES).increment(length);
            Ok(())
        })
    }

    fn begin_upload(&self, key: &str) -> StoreFuture<Box<dyn PartUpload>> {
        let (client, path, owned_key) = (self.clone(), Path::parse(key), key.to_owned());
        self.run_on_store(Operation::Write(0), key, None, move |store| async move {
            let upload = store.objects.put_multipart(&path?).await?;
            let upload: Box<dyn PartUpload> = Box::new(MultipartWrite {
                client,
                key: owned_key,
                upload,
                began: Instant::now(),
                unsynced_bytes: 0,
            });
            Ok(upload)
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        let path = Path::parse(key);
        let max_bytes = range.end.saturating_sub(range.start);
        let load = Some(Load {
            link: Arc::clone(&self.downloads),
            max_bytes,
            upload_began: None,
            size_of: |bytes: &Bytes| Some(bytes.len() as u64),
        });
        self.run_on_store(Operation::Read(max_bytes), key, load, move |store| async move {
            let options = GetOptions::new().with_range(Some(range));
            let found = store.objects.get_opts(&path?, options).await?;
            let bytes = match found.payload {
                GetResultPayload::File(file, _) => read_in_steps(file, found.range).await?,
                GetResultPayload::Stream(_) => found.bytes().await?,
            };
            metrics::counter!(metric_names::DOWNLOADED_BYTES).increment(bytes.len() as u64);
            Ok(bytes)
        })
    }

    fn list(&self, directory: &str, limit: usize) -> StoreFuture<Vec<ListedObject>> {
        let path = Path::parse(directory);
        self.run_on_store(Operation::List, directory, None, move |store| async move {
            let listed = store
                .objects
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
        let path = Path::parse(directory);
        self.run_on_store(Operation::List, directory, None, move |store| async move {
            let listed = store.objects.list_with_delimiter(Some(&path?)).await?;
            Ok(listed.common_prefixes.into_iter().map(String::from).collect())
        })
    }

    fn list_unfinished(&self, directory: &str) -> StoreFuture<Vec<String>> {
        let (connector, path) = (self.connector.clone(), Path::parse(directory));
        self.run(Operation::List, directory, None, async move {
            match connector {
                Connector::Folder(folder) => folder.list_unfinished(path?.into()).await,
                Connector::Cloud(_) => Ok(Vec::new()),
            }
        })
    }

    fn delete(&self, keys: Vec<String>) -> StoreFuture<()> {
        let connector = self.connector.clone();
        let first = keys.first().cloned().unwrap_or_default();
        self.run_on_store(Operation::Delete, &first, None, move |store| async move {
            if let Connector::Folder(folder) = connector {
                folder.delete_unfinished(keys.clone()).await?;
            }
            let paths = futures::stream::iter(keys).map(|key| Ok(Path::parse(key)?));
            let mut results = store.objects.delete_stream(paths.boxed());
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
    began: Instant,
    /// A folder's parts go to the page cache, and cross the link when the object is completed.
    unsynced_bytes: u64,
}

impl PartUpload for MultipartWrite {
    fn put_part(&mut self, bytes: Bytes) -> StoreFuture<()> {
        let length = bytes.len() as u64;
        let part = self.upload.put_part(bytes.into());
        let load = match self.client.connector {
            Connector::Cloud(_) => Some(self.client.upload_load(length, Some(self.began))),
            Connector::Folder(_) => {
                self.unsynced_bytes += length;
                None
            }
        };
        self.client
            .run(Operation::Write(length), &self.key, load, async move {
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
            began,
            unsynced_bytes,
        } = *self;
        let (connector, owned_key) = (client.connector.clone(), key.clone());
        let load = Some(client.upload_load(unsynced_bytes, Some(began)));
        client.run(Operation::Write(unsynced_bytes), &key, load, async move {
            let completed = upload.complete().await;
            if completed.is_err() {
                // If this fails too, the bucket's lifecycle rule removes the parts.
                let _ = upload.abort().await;
            }
            completed?;
            connector.make_durable(&owned_key).await
        })
    }

    fn abort(self: Box<Self>) -> StoreFuture<()> {
        let Self {
            client,
            key,
            mut upload,
            ..
        } = *self;
        client.run(Operation::Abort, &key, None, async move { upload.abort().await })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;
    use crate::store::{ObjectWriter, read_listed};

    #[tokio::test]
    async fn a_folder_that_cannot_be_created_is_an_outage_until_it_can() {
        let dir = tempfile::tempdir().unwrap();
        let share = dir.path().join("share");
        std::fs::write(&share, "").unwrap();
        let settings = StoreSettings {
            url: "folder".to_owned(),
            location: StoreLocation::Folder(share.join("ottla")),
        };
        let client = StoreClient::new(&settings, Vec::new(), Handle::current());
        let error = client.get("a", 0..1).await.unwrap_err();
        assert_eq!(error.kind, StoreErrorKind::Unopened);
        assert!(!error.to_string().contains("endpoint"), "{error}");
        assert!(client.list("", 1).await.is_err());
        std::fs::remove_file(&share).unwrap();
        client.put("a", Bytes::from_static(b"1")).await.unwrap();
        assert_eq!(client.get("a", 0..1).await.unwrap(), "1");
    }

    #[tokio::test]
    async fn a_small_listed_object_bypasses_the_queue_and_is_read_whole_after_it_has_grown() {
        let dir = tempfile::tempdir().unwrap();
        let settings = StoreSettings {
            url: "folder".to_owned(),
            location: StoreLocation::Folder(dir.path().to_owned()),
        };
        let client = StoreClient::new(&settings, Vec::new(), Handle::current());
        client.put("a/b", Bytes::from_static(b"1")).await.unwrap();
        let listed = client.list("a", 1).await.unwrap().remove(0);
        assert_eq!(read_listed(&client, &listed, 1 << 20).await.unwrap(), "1");
        assert_eq!(client.downloads.totals().bytes, 0);

        let grown = Bytes::from(vec![7; 100_000]);
        client.put("a/b", grown.clone()).await.unwrap();
        assert_eq!(read_listed(&client, &listed, 1 << 20).await.unwrap(), grown);
        assert_eq!(client.downloads.totals().bytes, 100_000);
    }

    #[tokio::test]
    async fn a_folder_keeps_the_contract_of_a_bucket() {
        let dir = tempfile::tempdir().unwrap();
        let settings = StoreSettings {
            url: "folder".to_owned(),
            location: StoreLocation::Folder(dir.path().join("new")),
        };
        let client = StoreClient::new(&settings, Vec::new(), Handle::current());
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

    #[tokio::test]
    async fn a_write_to_a_folder_fails_if_its_existing_directories_cannot_be_synced() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, link) = (dir.path().join("folder"), dir.path().join("link"));
        std::fs::create_dir_all(folder.join("a/b")).unwrap();
        std::os::unix::fs::symlink(&folder, &link).unwrap();
        let settings = StoreSettings {
            url: "folder".to_owned(),
            location: StoreLocation::Folder(link.clone()),
        };
        let client = StoreClient::new(&settings, Vec::new(), Handle::current());
        client.put("a/b/first", Bytes::from_static(b"1")).await.unwrap();

        // The library has resolved the link, so only the syncs of the directories still follow it.
        std::fs::remove_file(&link).unwrap();
        std::fs::write(&link, "").unwrap();
        assert!(client.put("a/b/whole", Bytes::from_static(b"1")).await.is_err());
        let mut writer = ObjectWriter::new(&client, "a/b/parts", 4);
        writer.write(b"0123456789").await.unwrap();
        assert!(writer.finish().await.is_err());
        assert!(folder.join("a/b/whole").exists() && folder.join("a/b/parts").exists());
    }

    #[tokio::test]
    async fn a_folder_beside_the_logs_replaces_objects_whole() {
        let dir = tempfile::tempdir().unwrap();
        let settings = StoreSettings {
            url: "folder".to_owned(),
            location: StoreLocation::Folder(dir.path().to_owned()),
        };
        let device = dir.path().metadata().unwrap().dev();
        let elsewhere = StoreClient::new(&settings, vec![device + 1], Handle::current());
        assert!(elsewhere.open(false).await.unwrap().beside_logs.is_none());
        let client = StoreClient::new(&settings, vec![device], Handle::current());
        assert!(client.open(false).await.unwrap().beside_logs.is_some());

        client.put("a/b c/é", Bytes::from_static(b"old")).await.unwrap();
        // A crash has left this, or another broker is writing it.
        std::fs::write(dir.path().join("a/b c/é#1"), "other").unwrap();
        let large: Bytes = (0..2_500_000_u32).map(|number| (number % 251) as u8).collect();
        client.put("a/b c/é", large.clone()).await.unwrap();
        assert_eq!(elsewhere.get("a/b c/é", 0..3_000_000).await.unwrap(), large);
        assert_eq!(client.list("a", 9).await.unwrap().len(), 1);
        assert_eq!(std::fs::read(dir.path().join("a/b c/é#1")).unwrap(), b"other");

        // The key is a directory.
        assert!(client.put("a", Bytes::from_static(b"1")).await.is_err());
        assert!(client.put("../outside", Bytes::from_static(b"1")).await.is_err());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);

        let unfinished = client.list_unfinished("a").await.unwrap();
        assert_eq!(unfinished, ["a/b c/é"]);
        client.delete(unfinished).await.unwrap();
        assert!(client.list_unfinished("a").await.unwrap().is_empty());
    }
}
