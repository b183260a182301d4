//! Lets one redrive at a time work on a partition of dead letters, so that two of them never send the same letter.
//!
//! The lock is a lease in the memory of the broker that coordinates the redrives' group. A holder that dies loses it when the
//! lease ends. A holder that cannot renew it stops sending before then.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use protocol::grpc::v1::{KafkaError, RelayLockRedriveRequest};
use protocol::{ErrorCode, REDRIVE_GROUP_PREFIX};
use security::acl::Operation;
use tokio::time::{Instant, sleep};
use tonic::Code;
use uuid::Uuid;

use super::coordinator_lookup::CoordinatorLocation;
use super::retry::is_coordinator_unavailable;
use crate::coordinators::redrive_leases::LEASE;
use crate::relay::kafka_error;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// How long after a renewal the holder may begin to send a letter. The rest of the lease is for finishing that.
const SENDING_TIME: Duration = Duration::from_secs(10);
/// How long a redrive waits for another. It outlasts the lease of one that has died.
const MAX_WAIT: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The right to redrive one partition.
#[derive(Debug)]
pub struct RedriveLock {
    service: CallerScopedBrokerService,
    request: RelayLockRedriveRequest,
    /// When the last successful request for the lease was sent. `None` unless this redrive has held it without a break.
    renewed: Mutex<Option<Instant>>,
}

impl RedriveLock {
    /// Waits until no other redrive works on the partition.
    pub async fn acquire(
        service: &CallerScopedBrokerService,
        topic: &str,
        partition: i32,
    ) -> Result<Self, KafkaError> {
        let lock = Self {
            service: service.clone(),
            request: RelayLockRedriveRequest {
                topic: topic.to_owned(),
                partition,
                holder: Uuid::new_v4().as_u64_pair().1,
                ..RelayLockRedriveRequest::default()
            },
            renewed: Mutex::default(),
        };
        if let Err(code) = service.authorize_group(Operation::Read, &lock.group()) {
            return Err(kafka_error(code, service.denial()));
        }
        let until = Instant::now() + MAX_WAIT;
        loop {
            let asked = Instant::now();
            if lock.ask(false).await? {
                *lock.renewed.lock() = Some(asked);
                return Ok(lock);
            }
            if asked >= until {
                let why = format!(
                    "another redrive is sending the letters of {topic}-{partition}; try again when it has finished"
                );
                return Err(kafka_error(ErrorCode::RequestTimedOut, why));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether another letter may be sent.
    pub fn is_held(&self) -> bool {
        self.renewed.lock().is_some_and(|at| at.elapsed() < SENDING_TIME)
    }

    /// Renews the lease for as long as it is polled.
    pub async fn keep(&self) -> Infallible {
        loop {
            sleep(RENEWAL_INTERVAL).await;
            let asked = Instant::now();
            if let Ok(is_granted) = self.ask(false).await {
                // After a break, another redrive may have sent letters that this one still takes for new.
                let mut renewed = self.renewed.lock();
                *renewed = renewed
                    .filter(|at| is_granted && at.elapsed() < LEASE)
                    .map(|_| asked);
            }
        }
    }

    /// Lets the next redrive begin. After a failure, it waits for the end of the lease.
    pub async fn release(&self) {
        let _ = self.ask(true).await;
    }

    fn group(&self) -> String {
        format!("{REDRIVE_GROUP_PREFIX}{}", self.request.topic)
    }

    async fn ask(&self, release: bool) -> Result<bool, KafkaError> {
        let broker = self.service.broker(AuthorizationGrant::FREE);
        let attempt = |coordinator| {
            let mut request = RelayLockRedriveRequest {
                release,
                ..self.request.clone()
            };
            async move {
                let CoordinatorLocation::Remote(id) = coordinator else {
                    return Ok(Ok(broker.redrive_leases.apply(&request, Instant::now())));
                };
                request.hello = Some(broker.peers.hello(id));
                match broker.peers.client(id)?.lock_redrive(request).await {
                    // The previous release has no lock, and its redrives take none.
                    Err(status) if status.code() == Code::Unimplemented => Ok(Ok(true)),
                    reply => Ok(Ok(reply?.into_inner().is_granted)),
                }
            }
            .boxed()
        };
        let should_retry =
            |result: &Result<bool, KafkaError>| result.as_ref().is_err_and(is_coordinator_unavailable);
        self.service
            .call_with_retries(
                &self.group(),
                Instant::now() + SENDING_TIME,
                attempt,
                should_retry,
            )
            .await
    }
}
