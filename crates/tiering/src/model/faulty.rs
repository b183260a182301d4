//! A store and a controller whose requests fail, stall, lose their responses and take effect late.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use metadata::ClusterImage;
use metadata::tiering::{self, TierCommitError, is_inside};
use parking_lot::Mutex;
use protocol::grpc::v1::tiering_change::Change;
use protocol::{ErrorCode, LeaderEpoch};
use tokio::time::sleep;

use super::world::{LEADER, STORE_ID, World, WorldState};
use crate::store::{Bucket, ListedObject, PartUpload, StoreError, StoreErrorKind, StoreFuture};
use crate::{CommitError, TierController};

/// Applies `request` to the world, now or later or never, and returns its result unless the response is lost.
fn send<T: Send + 'static>(
    world: &World,
    request: impl FnOnce(&mut WorldState) -> T + Send + 'static,
) -> BoxFuture<'static, Option<T>> {
    let fate = if world.lock().has_faults {
        world.below(100)
    } else {
        99
    };
    // A long delay stands for a paused process, and outlasts the age at which orphans are deleted.
    let delay = Duration::from_millis(world.below(if matches!(fate, 0..2 | 4) { 120_000 } else { 200 }));
    let world = world.clone();
    let applied = tokio::spawn(async move {
        sleep(delay).await;
        (!matches!(fate, 5..9)).then(|| request(&mut world.lock()))
    });
    async move {
        match fate {
            // The caller gives up before the request takes effect.
            1..4 => None,
            9..13 => applied.await.ok().and(None),
            _ => applied.await.ok().flatten(),
        }
    }
    .boxed()
}

#[derive(Debug)]
pub(super) struct FaultyBucket(pub(super) World);

impl FaultyBucket {
    fn request<T: Send + 'static>(
        &self,
        request: impl FnOnce(&mut WorldState) -> Result<T, StoreError> + Send + 'static,
    ) -> StoreFuture<T> {
        let lost = || {
            Err(StoreError::new(
                StoreErrorKind::Unavailable,
                "reach",
                "the store",
                "an injected fault",
            ))
        };
        send(&self.0, request)
            .map(move |response| response.unwrap_or_else(lost))
            .boxed()
    }
}

impl Bucket for FaultyBucket {
    fn put(&self, key: &str, bytes: Bytes) -> StoreFuture<()> {
        let key = key.to_owned();
        self.request(move |world| {
            world.write(&key, bytes);
            Ok(())
        })
    }

    fn begin_upload(&self, key: &str) -> StoreFuture<Box<dyn PartUpload>> {
        let upload: Box<dyn PartUpload> = Box::new(FaultyUpload {
            bucket: Self(self.0.clone()),
            key: key.to_owned(),
            parts: Arc::default(),
        });
        self.request(|_| Ok(upload))
    }

    fn get(&self, key: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        let key = key.to_owned();
        self.request(move |world| match world.objects.get(&key) {
            Some((bytes, _)) => Ok(bytes.slice(range.start as usize..bytes.len().min(range.end as usize))),
            None if key.ends_with(STORE_ID) => Ok(Bytes::new()),
            None => Err(StoreError::new(
                StoreErrorKind::Missing,
                "read",
                &key,
                "the object does not exist",
            )),
        })
    }

    fn list(&self, directory: &str, limit: usize) -> StoreFuture<Vec<ListedObject>> {
        let directory = directory.to_owned();
        self.request(move |world| {
            let inside = world.objects.iter().filter(|(key, _)| is_inside(key, &directory));
            let listed = inside
                .take(limit)
                .map(|(key, (bytes, modified_ms))| ListedObject {
                    key: key.clone(),
                    bytes: bytes.len() as u64,
                    modified_ms: *modified_ms,
                });
            Ok(listed.collect())
        })
    }

    fn list_directories(&self, directory: &str) -> StoreFuture<Vec<String>> {
        let prefix = format!("{directory}/");
        self.request(move |world| {
            let names = world
                .objects
                .keys()
                .filter_map(|key| key.strip_prefix(&prefix)?.split_once('/'));
            let mut directories: Vec<_> = names.map(|(name, _)| format!("{prefix}{name}")).collect();
            directories.dedup();
            Ok(directories)
        })
    }

    fn delete(&self, keys: Vec<String>) -> StoreFuture<()> {
        // Each deletion has its own fate, so a bulk deletion may be partly done.
        let deletions = keys.into_iter().map(|key| {
            self.request(move |world| {
                world.delete(&key);
                Ok(())
            })
        });
        futures::future::try_join_all(deletions.collect::<Vec<_>>())
            .map(|result| result.map(drop))
            .boxed()
    }
}

struct FaultyUpload {
    bucket: FaultyBucket,
    key: String,
    /// A part is empty until its request has taken effect.
    parts: Arc<Mutex<Vec<Bytes>>>,
}

impl PartUpload for FaultyUpload {
    fn put_part(&mut self, bytes: Bytes) -> StoreFuture<()> {
        let parts = Arc::clone(&self.parts);
        parts.lock().push(Bytes::new());
        let index = parts.lock().len() - 1;
        self.bucket.request(move |_| {
            parts.lock()[index] = bytes;
            Ok(())
        })
    }

    fn complete(self: Box<Self>) -> StoreFuture<()> {
        self.bucket.put(&self.key, self.parts.lock().concat().into())
    }

    fn abort(self: Box<Self>) -> StoreFuture<()> {
        self.bucket.request(|_| Ok(()))
    }
}

/// A broker's link to the controller. It stops receiving metadata when the leader epoch changes.
pub(super) struct FaultyController {
    world: World,
    epoch: LeaderEpoch,
    image: Mutex<Arc<ClusterImage>>,
}

impl FaultyController {
    pub(super) fn new(world: &World) -> Self {
        let state = world.lock();
        Self {
            world: world.clone(),
            epoch: state.epoch(),
            image: Mutex::new(Arc::clone(&state.image)),
        }
    }
}

impl TierController for FaultyController {
    fn image(&self) -> Arc<ClusterImage> {
        let (state, mut image) = (self.world.lock(), self.image.lock());
        if state.epoch() == self.epoch {
            *image = Arc::clone(&state.image);
        }
        Arc::clone(&image)
    }

    fn alter(&self, change: Change) -> BoxFuture<'static, Result<(), CommitError>> {
        let response = send(&self.world, move |world| {
            let made = match &change {
                Change::Commit(commit) => tiering::commit_records(&world.image, LEADER, commit),
                Change::AdvancePurge(purge) => {
                    Ok(vec![tiering::purge_record(&purge.directory, purge.state())])
                }
                other => unreachable!("the model does not send {other:?}"),
            };
            if matches!(made, Err(TierCommitError::Fenced(_))) {
                world.seen.insert("a commit of a deposed leader");
            }
            if let Err(TierCommitError::Invalid(why)) = &made {
                world.violations.push(why.clone());
            }
            world.commit(&made.map_err(|error| error.code())?);
            // A retry of a request that has succeeded can be rejected.
            if world.has_faults && world.below(20) == 0 {
                Err(ErrorCode::StaleBrokerEpoch)
            } else {
                Ok(())
            }
        });
        let outcome = response.map(|response| match response {
            Some(result) => result.map_err(|code| CommitError::Rejected {
                code,
                message: code.to_string(),
            }),
            None => Err(CommitError::Unknown("an injected fault".to_owned())),
        });
        outcome.boxed()
    }
}
