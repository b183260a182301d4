//! Asks the cluster that has replaced this one as the primary for its brokers, on behalf of the clients that still come here.
//!
//! The requests use the reversed link's connections and credentials, so they need no setting of their own.

use std::collections::HashMap;
use std::time::Duration;

use kafka_client::{ClientError, KafkaClient, ListenerTag};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FindCoordinatorResponse, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

use super::{MirrorManager, MirrorOperationError};

/// The most requests that a broker has in flight to the new primary. Each needs a connection, and the link's client keeps this many.
const MAX_REQUESTS: usize = 16;
/// How long a request waits for its turn, and how long a check may take. A client that waits for longer may have given up.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// How long the result of a listener's check is used.
const CHECK_LIFETIME: Duration = Duration::from_secs(2);

/// Why clients cannot be told the new primary's brokers.
#[derive(Debug, thiserror::Error)]
pub enum RedirectError {
    #[error("this cluster has no reversed mirror link, or several")]
    NoLink,
    #[error(
        "the new primary has no client listener with the same name and security protocol, runs an older release, or does not \
         let the link's user describe the cluster"
    )]
    NoListener,
    #[error("the new primary has not responded within {MAX_WAIT:?}")]
    Slow,
    #[error(transparent)]
    Link(#[from] MirrorOperationError),
}

#[derive(Debug)]
pub(super) struct RedirectState {
    turns: Semaphore,
    /// When each listener was last checked, and whether its clients could be redirected. The lock is held during a check.
    checks: Mutex<HashMap<ListenerTag, (Instant, bool)>>,
}

impl Default for RedirectState {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(MAX_REQUESTS),
            checks: Mutex::default(),
        }
    }
}

impl MirrorManager {
    /// The tag of one of this broker's client listeners.
    pub(crate) fn listener_tag(&self, name: &str) -> Option<ListenerTag> {
        let mut listeners = self.broker.config.listeners.iter();
        let listener = listeners.find(|listener| listener.name == name)?;
        Some(ListenerTag::new(name, listener.security_protocol.name()))
    }

    /// Whether the new primary names its brokers for the clients of `listener`.
    pub async fn can_redirect(&self, listener: &str) -> bool {
        let has_link = self.image().link_to_new_primary().is_some();
        let Some(tag) = self.listener_tag(listener).filter(|_| has_link) else {
            return false;
        };
        let mut checks = self.redirects.checks.lock().await;
        if let Some((at, can_redirect)) = checks.get(&tag)
            && at.elapsed() < CHECK_LIFETIME
        {
            return *can_redirect;
        }
        // It does not wait for a turn, so that a crowd of clients is not taken for a failure.
        let check = async { brokers_on(&self.new_primary().await?, &tag).await };
        let result = timeout(MAX_WAIT, check).await.unwrap_or(Err(RedirectError::Slow));
        let before = checks.insert(tag, (Instant::now(), result.is_ok()));
        if let Err(error) = &result
            && before.is_none_or(|(_, could_redirect)| could_redirect)
        {
            tracing::warn!(listener, %error, "cannot redirect Kafka clients to the new primary, so their connections are closed");
        }
        result.is_ok()
    }

    /// Why the clients of each listener could not be redirected to the cluster of `client`.
    pub(super) async fn redirect_problems(&self, client: &KafkaClient) -> Vec<String> {
        let mut problems = Vec::new();
        for listener in &self.broker.config.listeners {
            let tag = ListenerTag::new(&listener.name, listener.security_protocol.name());
            if let Err(error) = brokers_on(client, &tag).await {
                problems.push(format!("listener {}: {error}", listener.name));
            }
        }
        problems
    }

    /// The new primary's description of `topics`, or of all topics, as the link's user may see them.
    pub(crate) async fn new_primary_metadata(
        &self,
        listener: &str,
        topics: Option<Vec<MetadataRequestTopic>>,
    ) -> Result<MetadataResponse, RedirectError> {
        self.ask(listener, |client, tag| async move {
            client.metadata_on(&tag, topics).await
        })
        .await
    }

    /// The new primary's coordinators of `keys`.
    pub(crate) async fn new_primary_coordinators(
        &self,
        listener: &str,
        key_type: i8,
        keys: Vec<StrBytes>,
    ) -> Result<FindCoordinatorResponse, RedirectError> {
        self.ask(listener, |client, tag| async move {
            client.coordinators_on(&tag, key_type, keys).await
        })
        .await
    }

    async fn ask<T, F>(
        &self,
        listener: &str,
        call: impl FnOnce(KafkaClient, ListenerTag) -> F,
    ) -> Result<T, RedirectError>
    where
        F: Future<Output = Result<Option<T>, ClientError>>,
    {
        let tag = self.listener_tag(listener).ok_or(RedirectError::NoListener)?;
        let turn = timeout(MAX_WAIT, self.redirects.turns.acquire()).await;
        let _turn = turn.map_err(|_| RedirectError::Slow)?;
        accepted(call(self.new_primary().await?, tag).await)
    }

    async fn new_primary(&self) -> Result<KafkaClient, RedirectError> {
        let image = self.image();
        let link = self.running_link(image.link_to_new_primary().ok_or(RedirectError::NoLink)?)?;
        Ok(link.source.client().await?)
    }
}

async fn brokers_on(client: &KafkaClient, listener: &ListenerTag) -> Result<MetadataResponse, RedirectError> {
    accepted(client.metadata_on(listener, Some(Vec::new())).await)
}

fn accepted<T>(response: Result<Option<T>, ClientError>) -> Result<T, RedirectError> {
    response
        .map_err(MirrorOperationError::Source)?
        .ok_or(RedirectError::NoListener)
}
