//! The responses of a Find call, continued on another connection if a broker stops or a token expires.

use std::error::Error;
use std::time::Duration;

use anyhow::{Context, bail};
use protocol::grpc::v1::records_client::RecordsClient;
use protocol::grpc::v1::{FindProgress, FindRequest, FindResponse, FoundRecord, SearchEnd};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status, Streaming};

use crate::admin::login::AuthenticatedChannel;
use crate::admin::{ConnectionArgs, RESPONSE_TIMEOUT, response_of};

/// The largest response: a record of 64 MiB, whose JSON can have six times its size.
const RESPONSE_BYTES: usize = 400 << 20;
/// How long a search that has begun is retried without scanning anything, and the delay between the attempts.
const RETRY: (Duration, Duration) = (Duration::from_secs(60), Duration::from_millis(500));

pub(in crate::admin) struct Matches<'a> {
    target: &'a ConnectionArgs,
    request: FindRequest,
    stream: Streaming<FindResponse>,
    /// The progress of the earlier calls.
    earlier: FindProgress,
    /// The progress of all calls together.
    progress: FindProgress,
    /// When to give up, and the number of scanned offsets that the search has to pass before that.
    retry_limit: Option<(Instant, u64)>,
}

impl<'a> Matches<'a> {
    pub(in crate::admin) async fn begin(
        target: &'a ConnectionArgs,
        channel: AuthenticatedChannel,
        request: FindRequest,
    ) -> anyhow::Result<Self> {
        let stream = call(channel, request.clone()).await?;
        Ok(Self {
            target,
            request,
            stream,
            earlier: FindProgress::default(),
            progress: FindProgress::default(),
            retry_limit: None,
        })
    }

    /// The progress as of the last response.
    pub(in crate::admin) fn progress(&self) -> &FindProgress {
        &self.progress
    }

    /// The next response, without its progress.
    pub(in crate::admin) async fn next(&mut self) -> anyhow::Result<Option<FindResponse>> {
        if self.progress.end() != SearchEnd::Searching {
            return Ok(None);
        }
        let mut response = loop {
            let status = match timeout(RESPONSE_TIMEOUT, self.stream.message()).await {
                Ok(Ok(Some(response))) => break response,
                Ok(Ok(None)) => Status::unavailable("the broker ended the search early"),
                Ok(Err(status)) => status,
                Err(_) => Status::unavailable("the broker has stopped reporting progress"),
            };
            let (deadline, _) = *self
                .retry_limit
                .get_or_insert_with(|| (Instant::now() + RETRY.0, self.progress.scanned));
            if !is_temporary(&status) || Instant::now() >= deadline {
                bail!("{}", status.message());
            }
            self.resume(deadline)
                .await
                .with_context(|| status.message().to_owned())?;
        };
        let (latest, earlier) = (response.progress.take().unwrap_or_default(), &self.earlier);
        let new_omissions = latest
            .omissions
            .iter()
            .filter(|omission| !earlier.omissions.contains(omission));
        self.progress = FindProgress {
            scanned: earlier.scanned + latest.scanned,
            total: earlier.scanned + latest.total,
            scanned_bytes: earlier.scanned_bytes + latest.scanned_bytes,
            found: earlier.found + latest.found,
            omissions: earlier.omissions.iter().chain(new_omissions).cloned().collect(),
            ..latest
        };
        self.retry_limit = self
            .retry_limit
            .filter(|&(_, scanned)| self.progress.scanned <= scanned);
        Ok(Some(response))
    }

    /// All records, for a request that has few.
    pub(in crate::admin) async fn collect(mut self) -> anyhow::Result<Vec<FoundRecord>> {
        let mut records = Vec::new();
        while let Some(response) = self.next().await? {
            records.extend(response.records);
        }
        Ok(records)
    }

    /// Calls again for what remains. Counts are lost with their broker, so they begin again.
    async fn resume(&mut self, deadline: Instant) -> anyhow::Result<()> {
        let mut request = self.request.clone();
        if request.count_by.is_empty() && !self.progress.remaining.is_empty() {
            request.ranges.clone_from(&self.progress.remaining);
            request.limit = request.limit.map(|limit| limit - self.progress.found);
            let ranges = request.ranges.iter().flat_map(|topic| &topic.ranges);
            let remaining: u64 = ranges
                .map(|range| range.until_offset().abs_diff(range.from_offset()))
                .sum();
            self.earlier = FindProgress {
                scanned: self.progress.total - remaining,
                ..self.progress.clone()
            };
        }
        let target = self.target;
        loop {
            sleep(RETRY.1).await;
            let attempt = async { call(target.channel().await?, request.clone()).await };
            match attempt.await {
                Ok(stream) => {
                    self.stream = stream;
                    return Ok(());
                }
                Err(error) if Instant::now() >= deadline => return Err(error),
                Err(_) => {}
            }
        }
    }
}

async fn call(
    channel: AuthenticatedChannel,
    request: FindRequest,
) -> anyhow::Result<Streaming<FindResponse>> {
    response_of(
        RecordsClient::new(channel)
            .max_decoding_message_size(RESPONSE_BYTES)
            .find(request)
            .await,
    )
}

/// Whether a call may succeed on another connection. A status with a source comes from the transport.
pub(in crate::admin) fn is_temporary(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unauthenticated) || Error::source(status).is_some()
}
