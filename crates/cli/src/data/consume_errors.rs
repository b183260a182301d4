//! Decides which errors end `ottla consume`. A group member waits for a missing topic. It waits for a missing ACL only if
//! it runs until it is stopped.

use std::collections::HashMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use protocol::log_limiter::LogRateLimiter;
use rdkafka::Offset;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use security::acl::{Operation, ResourceType};

use super::ConsumeArgs;
use super::printing::PrintingConsumerContext;
use crate::printable::eprint_line;

/// A limit for each message of an error that a consumer reports repeatedly. Kafka's error codes bound their number.
pub(super) type ErrorRateLimiter = HashMap<String, LogRateLimiter>;

/// How long a consumer without a group waits for any broker to return.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);

const RETRY_BACKOFF: Duration = Duration::from_millis(250);

impl ConsumeArgs {
    /// Explains an error that only a person can correct. Returns `None` for any other.
    pub(super) fn mistake(&self, code: RDKafkaErrorCode, topic: &str) -> Option<anyhow::Error> {
        let group = self.group.as_ref().or(self.share_group.as_ref());
        Some(match code {
            RDKafkaErrorCode::TopicAuthorizationFailed => {
                self.client.denial(Operation::Read, ResourceType::Topic, topic)
            }
            RDKafkaErrorCode::GroupAuthorizationFailed => {
                self.client.denial(Operation::Read, ResourceType::Group, group?)
            }
            // A pattern may match a topic later.
            RDKafkaErrorCode::UnknownTopicOrPartition | RDKafkaErrorCode::UnknownTopic
                if !topic.contains('^') =>
            {
                anyhow!("topic {topic} does not exist; `ottla topics list` shows the topics")
            }
            RDKafkaErrorCode::InvalidTopic => anyhow!("{topic:?} is not a valid topic name"),
            RDKafkaErrorCode::InvalidGroupId
            | RDKafkaErrorCode::InvalidSessionTimeout
            | RDKafkaErrorCode::GroupMaxSizeReached => {
                anyhow!("cannot join the group {:?}: {code}", group?)
            }
            _ => return None,
        })
    }

    /// Reports an error of the consumer, and fails if the command cannot go on.
    pub(super) fn handle_error(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
        error: KafkaError,
        topic: &str,
        log_limiter: &mut ErrorRateLimiter,
    ) -> anyhow::Result<()> {
        let code = error.rdkafka_error_code();
        match (code, &self.group) {
            // librdkafka looks up the coordinator of the placeholder group, which assigned partitions do not need.
            (Some(RDKafkaErrorCode::GroupAuthorizationFailed), None) => return Ok(()),
            // A token is renewed only by a poll, so it expires while the process is suspended or its output is blocked.
            // The event may be older than the new token.
            (Some(RDKafkaErrorCode::Authentication), None) if reaches_every_leader(consumer) => return Ok(()),
            // librdkafka also reports this while it reconnects, and the event may be older than a new connection.
            (Some(RDKafkaErrorCode::AllBrokersDown), None)
                if consumer
                    .fetch_metadata(self.topics.first().map(String::as_str), RECONNECT_TIMEOUT)
                    .is_ok() =>
            {
                return Ok(());
            }
            (Some(RDKafkaErrorCode::InconsistentGroupProtocol), Some(group)) => bail!(
                "group {group} is of another type, such as a share group, or its members use another assignor: choose \
                 another --group, use --share-group, or see `ottla groups describe`"
            ),
            _ => {}
        }
        let is_retried = is_of_one_broker(&error) || self.group.is_some() && is_transient(&error);
        if is_retried
            && log_limiter
                .entry(error.to_string())
                .or_default()
                .may_log()
                .is_none()
        {
            return Ok(());
        }
        // Scripts start a consumer before the producer that creates its topic.
        let waits_for_topic = matches!(
            code,
            Some(RDKafkaErrorCode::UnknownTopicOrPartition | RDKafkaErrorCode::UnknownTopic)
        );
        let is_told_to_end = (self.exit || self.count.is_some()) && !waits_for_topic;
        match code.and_then(|code| self.mistake(code, topic)) {
            Some(mistake) if is_told_to_end || !is_retried => return Err(mistake),
            Some(mistake) => eprint_line!("ottla: {mistake}; retrying"),
            None if is_retried => eprint_line!("ottla: {error}"),
            None => return Err(error).context("reading failed"),
        }
        Ok(())
    }
}

/// Whether the leaders of all assigned partitions respond within [`RECONNECT_TIMEOUT`]. A metadata request would not show
/// that one of them refuses the login, because any open connection can answer it.
fn reaches_every_leader(consumer: &BaseConsumer<PrintingConsumerContext>) -> bool {
    let Ok(mut partitions) = consumer.assignment() else {
        return false;
    };
    if partitions.set_all_offsets(Offset::End).is_err() {
        return false;
    }
    let deadline = Instant::now() + RECONNECT_TIMEOUT;
    while let Some(remaining) = deadline.checked_duration_since(Instant::now()) {
        if consumer.offsets_for_times(partitions.clone(), remaining).is_ok() {
            return true;
        }
        // A request fails at once if its connection was still logging in with the old token.
        thread::sleep(RETRY_BACKOFF);
    }
    false
}

/// Whether the error concerns a single unreachable broker, whose partitions will fail over. A different error reports
/// that all brokers are down.
fn is_of_one_broker(error: &KafkaError) -> bool {
    let code = error.rdkafka_error_code();
    matches!(
        code,
        Some(RDKafkaErrorCode::BrokerTransportFailure | RDKafkaErrorCode::Resolve)
    )
}

/// Whether a group member continues after this error, because brokers may return and topics may be created.
fn is_transient(error: &KafkaError) -> bool {
    match error {
        KafkaError::MessageConsumptionFatal(_) => false,
        KafkaError::MessageConsumption(code) => !matches!(code, RDKafkaErrorCode::AutoOffsetReset),
        _ => false,
    }
}
