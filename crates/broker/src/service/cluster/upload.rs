//! Brings the backup up to date at an operator's request.
//!
//! The first call backs up everything but the records, and returns the partitions' end offsets. The client repeats the call with
//! those until they are uploaded, so the wait survives elections and ends although producers continue.

use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use metadata::configs::{TopicTierSettings, UploadPolicy};
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{
    LatestOffset, OffsetQuery, PendingUpload, UploadTierBackupRequest, UploadTierBackupResponse,
};
use protocol::{Offset, PartitionIndex, TopicPartition};
use tokio::time::{Instant, sleep, timeout};

use crate::context::BrokerContext;
use crate::service::backup::back_up_now;
use crate::service::{
    CallerScopedBrokerService, ForwardingPolicy, LeaderOffsetLookup, ServiceError, ServiceResult, fan_out,
};

/// The time for the backup of the group offsets, and again for that of the other state.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(200);

fn not_tiered(topic: &str) -> String {
    format!(
        "topic {topic:.249} does not exist or is not tiered; the topic key remote.storage.enable=true turns tiering on"
    )
}

/// The partition, and the offset below which its records are uploaded or deleted.
fn progress(image: &ClusterImage, upload: &PendingUpload) -> Option<(TopicPartition, i64)> {
    let tp = TopicPartition::new(image.topic(&upload.topic)?.id, PartitionIndex(upload.partition));
    let pointer = image.tiering.topics.get(&tp.topic_id)?.pointer(tp.partition);
    Some((tp, pointer.evictable_below().get()))
}

/// Starts this broker's part of the uploads. Without any, it backs up the broker's group offsets.
async fn upload_here(broker: &BrokerContext, pending: &[PendingUpload]) -> ServiceResult<()> {
    if pending.is_empty() {
        let written = timeout(STEP_TIMEOUT, broker.tiering.back_up_groups_now()).await;
        return written.map_err(|_| {
            ServiceError::Unavailable(
                "timed out; `ottla tier brokers` shows the state of the store".to_owned(),
            )
        });
    }
    let image = broker.images.current();
    for upload in pending {
        if let Some((tp, _)) = progress(&image, upload) {
            broker.tiering.request_upload(tp, Offset(upload.end_offset));
        }
    }
    Ok(())
}

/// Runs [`upload_here`] on all brokers, and returns their failures.
async fn upload_everywhere(broker: &BrokerContext, pending: &[PendingUpload]) -> Vec<String> {
    let brokers: Vec<_> = broker
        .images
        .current()
        .live_brokers()
        .map(|live| live.id)
        .collect();
    let results = fan_out(brokers, None, |id| async move {
        if id == broker.config.node_id {
            return upload_here(broker, pending).await;
        }
        let request = UploadTierBackupRequest {
            topics: Vec::new(),
            pending: pending.to_vec(),
        };
        let mut peer = broker.peers.admin(id, 2 * STEP_TIMEOUT).await?;
        peer.upload_tier_backup(request).await?;
        Ok(())
    });
    let results = results.await.into_iter();
    results
        .filter_map(|(id, result)| Some(format!("broker {id}: {}", result.err()?)))
        .collect()
}

/// Backs up the settings and the schemas, and takes a cut. An election or the periodic cut can make an attempt fail.
async fn back_up_state(broker: &Arc<BrokerContext>) -> anyhow::Result<()> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        let attempt = async {
            broker.tiering.back_up_metadata_now().await?;
            back_up_now(broker).await
        };
        match attempt.await {
            Err(_) if Instant::now() < deadline => sleep(RETRY_DELAY).await,
            result => return result,
        }
    }
}

/// A failed step is reported and stops no other, because a degraded cluster needs its backup most.
async fn begin(broker: &Arc<BrokerContext>, names: &[String]) -> ServiceResult<UploadTierBackupResponse> {
    let (image, mut response) = (broker.images.current(), UploadTierBackupResponse::default());
    let is_tiered = |name: &str| {
        image
            .topic(name)
            .is_some_and(|topic| image.tiering.topics.contains_key(&topic.id))
    };
    if let Some(name) = names.iter().find(|name| !is_tiered(name)) {
        return Err(ServiceError::NotFound(not_tiered(name)));
    }
    if image.tiering.topics.is_empty() {
        let why =
            "the cluster has no tiered topic; the topic key remote.storage.enable=true turns tiering on";
        return Err(ServiceError::FailedPrecondition(why.to_owned()));
    }
    let mut queries = Vec::new();
    for topic in image.tiering.topics.keys().filter_map(|id| image.topics.get(id)) {
        let name = topic.name.to_string();
        if !names.is_empty() && !names.contains(&name) {
            continue;
        }
        if TopicTierSettings::resolve(&image, &topic.name, &broker.config.node_defaults).uploads
            == UploadPolicy::Disabled
        {
            response.problems.push(format!(
                "topic {name} is not uploaded, because it has remote.log.copy.disable=true"
            ));
            continue;
        }
        queries.extend(topic.partitions.keys().map(|index| OffsetQuery {
            topic: name.clone(),
            partition: index.get(),
            at: Some(At::Latest(LatestOffset {})),
            ..OffsetQuery::default()
        }));
    }
    // The end offsets come last, so that they include the cut's markers and all that the groups have read.
    if let Err(error) = back_up_state(broker).await {
        response.problems.push(format!(
            "cannot back up the settings, schemas and transactions: {error:#}"
        ));
    }
    for failure in upload_everywhere(broker, &[]).await {
        response
            .problems
            .push(format!("cannot back up the group offsets of {failure}"));
    }
    for answer in LeaderOffsetLookup(broker)
        .find_offsets(queries, ForwardingPolicy::Cluster)
        .await
    {
        let (topic, partition) = (answer.topic, answer.partition);
        if let Some(end_offset) = answer.offset {
            response.pending.push(PendingUpload {
                topic,
                partition,
                end_offset,
            });
        } else {
            let why = answer.error.unwrap_or_default().message;
            response
                .problems
                .push(format!("cannot upload {topic}-{partition}: {why}"));
        }
    }
    Ok(response)
}

impl CallerScopedBrokerService {
    /// Starts or continues an upload, and returns the partitions that have not finished it.
    pub async fn upload_tier_backup(
        &self,
        request: UploadTierBackupRequest,
        forwarding: ForwardingPolicy,
    ) -> ServiceResult<UploadTierBackupResponse> {
        let broker = self.broker(self.backups()?.1);
        let mut response = UploadTierBackupResponse {
            pending: request.pending,
            problems: Vec::new(),
        };
        if forwarding == ForwardingPolicy::LocalOnly {
            upload_here(broker, &response.pending).await?;
            return Ok(UploadTierBackupResponse::default());
        }
        if response.pending.is_empty() {
            response = begin(broker, &request.topics).await?;
        }
        let image = broker.images.current();
        response.pending.retain(|upload| {
            let progress = progress(&image, upload);
            response
                .problems
                .extend(progress.is_none().then(|| not_tiered(&upload.topic)));
            progress.is_some_and(|(_, uploaded)| uploaded < upload.end_offset)
        });
        response.problems.dedup();
        if !response.pending.is_empty() {
            // A broker that misses this request gets the next one.
            upload_everywhere(broker, &response.pending).await;
        }
        Ok(response)
    }
}
