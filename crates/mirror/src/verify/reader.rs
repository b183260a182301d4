//! Reads one partition from its leader, and follows leader changes.

use std::time::Duration;

use kafka_client::{
    BrokerError, ClientError, FetchLimits, FetchPosition, KafkaClient, NamedPartition, OffsetSpec,
    RetryBackoff,
};
use protocol::{BrokerId, ErrorCode, Offset, TopicId};

use super::{comparison::LogRead, plan::LogSnapshot};

const FETCH_BYTES: i32 = 4 << 20;
const LIMITS: FetchLimits = FetchLimits {
    max_wait: Duration::from_millis(500),
    min_bytes: 1,
    max_bytes: FETCH_BYTES,
    partition_max_bytes: FETCH_BYTES,
};

pub(super) struct LogReader<'a> {
    client: &'a KafkaClient,
    partition: &'a NamedPartition,
    topic_id: TopicId,
    leader: Option<BrokerId>,
}

#[derive(Debug, thiserror::Error)]
enum LogReadError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Broker(#[from] BrokerError),
    /// A quota, or a new leader whose high watermark is still low, causes empty responses for a while.
    #[error("the leader returns no batch, although its log ends later")]
    Empty,
    #[error("the topic was deleted during the comparison")]
    TopicDeleted,
}

impl LogReadError {
    fn is_retriable(&self) -> bool {
        match self {
            Self::Client(error) => error.is_retriable(),
            Self::Broker(error) => error.is_retriable(),
            Self::Empty => true,
            Self::TopicDeleted => false,
        }
    }
}

impl<'a> LogReader<'a> {
    pub(super) fn new(client: &'a KafkaClient, partition: &'a NamedPartition, log: &LogSnapshot) -> Self {
        Self {
            client,
            partition,
            topic_id: log.topic_id,
            leader: log.leader,
        }
    }

    /// Reads at `offset`, if there is one, and retries for the client's retry timeout.
    pub(super) async fn read(&mut self, offset: Option<Offset>) -> Option<LogRead> {
        let offset = offset?;
        let mut backoff = RetryBackoff::new(self.client);
        loop {
            let error = match self.read_once(offset).await {
                Ok(read) => return Some(read),
                Err(error) => error,
            };
            if !error.is_retriable() || !backoff.wait().await {
                return Some(LogRead::Failed(format!("at offset {offset}: {error}")));
            }
            self.leader = None;
        }
    }

    async fn read_once(&mut self, offset: Offset) -> Result<LogRead, LogReadError> {
        let leader = match self.leader {
            Some(leader) => leader,
            None => self.find_leader().await?,
        };
        self.leader = Some(leader);
        let position = FetchPosition {
            partition: self.partition.clone(),
            topic_id: self.topic_id,
            offset,
            current_leader_epoch: None,
            last_fetched_epoch: None,
        };
        let fetched = self.client.fetch(leader, &[position], LIMITS).await?.pop();
        match fetched.ok_or(LogReadError::Empty)?.result {
            Ok(records) if records.batches.is_empty() => Err(LogReadError::Empty),
            Ok(records) => Ok(LogRead::Batches(records.batches)),
            Err(error) if error.is(ErrorCode::CorruptMessage) => Ok(LogRead::Corrupt),
            Err(error) if error.is(ErrorCode::OffsetOutOfRange) => {
                let partitions = std::slice::from_ref(self.partition);
                match self
                    .client
                    .list_offsets(partitions, OffsetSpec::Earliest)
                    .await?
                    .remove(self.partition)
                {
                    Some(Ok(start)) if start > offset => Ok(LogRead::StartAdvanced(start)),
                    _ => Err(error.into()),
                }
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn find_leader(&self) -> Result<BrokerId, LogReadError> {
        let name = &self.partition.topic;
        let metadata = self.client.metadata(Some(std::slice::from_ref(name))).await?;
        match metadata.topics.get(name) {
            Some(Ok(topic)) if topic.id != self.topic_id => Err(LogReadError::TopicDeleted),
            Some(Err(error)) if error.is(ErrorCode::UnknownTopicOrPartition) => {
                Err(LogReadError::TopicDeleted)
            }
            _ => Ok(metadata.leader(self.partition)?),
        }
    }
}
