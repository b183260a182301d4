//! Writes an object of any size with bounded memory.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Bucket, PartUpload, StoreError, StoreFuture};

/// The number of parts that an [`ObjectWriter`] holds at most: one that is being filled, and the rest in flight.
pub(crate) const PARTS_IN_MEMORY: usize = 3;

/// A writer that uses one request for a small object, and parts of equal size for a large one.
pub(crate) struct ObjectWriter<'a> {
    bucket: &'a dyn Bucket,
    key: &'a str,
    part_bytes: usize,
    buffer: Vec<u8>,
    upload: Option<Box<dyn PartUpload>>,
    in_flight: VecDeque<StoreFuture<()>>,
}

impl<'a> ObjectWriter<'a> {
    pub(crate) fn new(bucket: &'a dyn Bucket, key: &'a str, part_bytes: usize) -> Self {
        Self {
            bucket,
            key,
            part_bytes,
            buffer: Vec::new(),
            upload: None,
            in_flight: VecDeque::new(),
        }
    }

    /// Appends to the object. After an error, call [`Self::abort`].
    pub(crate) async fn write(&mut self, mut bytes: &[u8]) -> Result<(), StoreError> {
        while !bytes.is_empty() {
            if self.buffer.len() == self.part_bytes {
                self.send_part().await?;
                self.buffer.reserve_exact(self.part_bytes);
            }
            let (now, later) = bytes.split_at(bytes.len().min(self.part_bytes - self.buffer.len()));
            self.buffer.extend_from_slice(now);
            bytes = later;
        }
        Ok(())
    }

    async fn send_part(&mut self) -> Result<(), StoreError> {
        if self.in_flight.len() + 1 == PARTS_IN_MEMORY
            && let Some(oldest) = self.in_flight.pop_front()
        {
            oldest.await?;
        }
        let upload = match &mut self.upload {
            Some(upload) => upload,
            none => none.insert(self.bucket.begin_upload(self.key).await?),
        };
        self.in_flight
            .push_back(upload.put_part(std::mem::take(&mut self.buffer).into()));
        Ok(())
    }

    async fn send_rest(&mut self) -> Result<(), StoreError> {
        self.send_part().await?;
        while let Some(part) = self.in_flight.pop_front() {
            part.await?;
        }
        Ok(())
    }

    /// Creates the object.
    pub(crate) async fn finish(mut self) -> Result<(), StoreError> {
        if self.upload.is_some()
            && let Err(error) = self.send_rest().await
        {
            self.abort().await;
            return Err(error);
        }
        match self.upload {
            Some(upload) => upload.complete().await,
            None => self.bucket.put(self.key, Bytes::from(self.buffer)).await,
        }
    }

    /// Discards the parts that were written. If that fails, the bucket's lifecycle rule must remove them.
    pub(crate) async fn abort(mut self) {
        self.in_flight.clear();
        if let Some(upload) = self.upload
            && let Err(error) = upload.abort().await
        {
            tracing::debug!(%error, "cannot discard the parts of a failed upload");
        }
    }
}
