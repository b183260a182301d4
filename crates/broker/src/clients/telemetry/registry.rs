//! The client instances that push metrics to this broker, and the rules for their requests. It reads no clock.
//!
//! A client is kept only while a subscription requests metrics from it, so telemetry uses no memory without one.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metadata::configs::{ClientSelector, DEFAULT_PUSH_INTERVAL_MS, MetricsSubscription};
use protocol::ErrorCode;
use protocol::checksum::crc32c;
use uuid::Uuid;

use super::otlp::{self, PushedMetrics};
use super::{TelemetryPush, base64_id};
use crate::clients::caller::{Caller, ClientSoftware, printable};

/// The maximum number of client instances on one broker. Further clients are asked for no metrics.
pub(super) const MAX_INSTANCES: usize = 5_000;
/// The maximum number of series of all instances together.
pub(super) const MAX_SERIES: usize = 50_000;
/// The bytes that the broker decodes per second. Each push counts with the larger of its sizes before and after
/// decompression. A client can avoid its own interval by changing its id.
pub(super) const DECODE_BYTES_PER_SECOND: usize = 16 << 20;
/// The minimum time for which a silent instance is kept. It is otherwise kept for three intervals.
const MIN_RETENTION: Duration = Duration::from_secs(60);
const SECOND: Duration = Duration::from_secs(1);

/// The properties of a client that subscriptions match and that label its metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClientIdentity {
    pub(super) instance_id: Uuid,
    pub(super) client_id: String,
    pub(super) principal: String,
    pub(super) software: ClientSoftware,
    pub(super) address: SocketAddr,
}

impl ClientIdentity {
    pub(super) fn of(instance_id: Uuid, caller: &Caller) -> Self {
        let connection = &caller.connection;
        let unknown = || ClientSoftware::new("unknown", "unknown");
        Self {
            instance_id,
            client_id: printable(&caller.client_id),
            principal: connection.identity.to_string(),
            software: connection.software.get().cloned().unwrap_or_else(unknown),
            address: connection.address,
        }
    }

    fn value(&self, selector: ClientSelector) -> String {
        match selector {
            ClientSelector::ClientId => self.client_id.clone(),
            ClientSelector::InstanceId => base64_id(self.instance_id),
            ClientSelector::SoftwareName => self.software.name.clone(),
            ClientSelector::SoftwareVersion => self.software.version.clone(),
            ClientSelector::SourceAddress => self.address.ip().to_canonical().to_string(),
            ClientSelector::SourcePort => self.address.port().to_string(),
        }
    }
}

/// The union of the subscriptions that match one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSubscription {
    /// A checksum of the other fields and the instance id. Every broker computes the same one. A client from which no
    /// metrics are requested gets 0, because librdkafka writes a line to the application's log for any other id.
    pub id: i32,
    pub interval_ms: i32,
    /// The requested prefixes, sorted, or only `*`.
    pub metrics: Vec<String>,
}

impl ClientSubscription {
    fn of(client: &ClientIdentity, subscriptions: &[MetricsSubscription]) -> Self {
        let matching = subscriptions
            .iter()
            .filter(|subscription| subscription.matcher.matches(|selector| client.value(selector)));
        // As in Kafka, the default is also the maximum. An interval above 30 minutes overflows librdkafka's timer, and
        // the client then sends requests without pause.
        let (mut metrics, mut interval_ms) = (BTreeSet::new(), DEFAULT_PUSH_INTERVAL_MS);
        for subscription in matching {
            metrics.extend(subscription.metrics.iter().map(String::as_str));
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        if metrics.contains("*") {
            metrics = BTreeSet::from(["*"]);
        }
        let metrics: Vec<String> = metrics.into_iter().map(str::to_owned).collect();
        let text = format!("{} {interval_ms} {}", client.instance_id, metrics.join(","));
        Self {
            id: crc32c(text.as_bytes()) as i32,
            interval_ms,
            metrics,
        }
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.unsigned_abs().into())
    }
}

/// A client's latest push.
#[derive(Debug)]
pub(super) struct ClientReport {
    pub(super) client: ClientIdentity,
    pub(super) metrics: PushedMetrics,
    pub(super) received: Instant,
    pub(super) interval: Duration,
    pub(super) is_terminated: bool,
}

#[derive(Debug)]
struct ClientInstance {
    client: ClientIdentity,
    subscription_id: i32,
    interval: Duration,
    /// The earliest time of the next GetTelemetrySubscriptions, and of the next push.
    next_get: Instant,
    next_push: Instant,
    last_seen: Instant,
    is_terminated: bool,
    report: Option<Arc<ClientReport>>,
}

impl ClientInstance {
    /// The earliest time of the request after one at `now`. Clients start their interval when they send a request, so
    /// the gap between arrivals can be a little shorter.
    fn after_interval(&self, now: Instant) -> Instant {
        now + self.interval.mul_f32(0.9)
    }

    fn series(&self) -> usize {
        self.report
            .as_ref()
            .map_or(0, |report| report.metrics.series.len())
    }

    fn is_expired(&self, now: Instant) -> bool {
        let intervals = if self.is_terminated { 0 } else { 3 };
        now >= self.last_seen + MIN_RETENTION.max(self.interval * intervals)
    }
}

/// The client instances of one broker.
#[derive(Debug)]
pub(super) struct InstanceRegistry {
    instances: HashMap<Uuid, ClientInstance>,
    /// The sum of the instances' series.
    series: usize,
    /// The start of the current second, and the bytes that were decoded in it.
    second: (Instant, usize),
}

impl InstanceRegistry {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            instances: HashMap::new(),
            series: 0,
            second: (now, 0),
        }
    }

    /// Returns the client's subscription. Asking for an unchanged one again within its interval is throttled.
    pub(super) fn subscribe(
        &mut self,
        client: ClientIdentity,
        subscriptions: &[MetricsSubscription],
        now: Instant,
    ) -> Result<ClientSubscription, ErrorCode> {
        let mut subscription = ClientSubscription::of(&client, subscriptions);
        match self.instance(client, &subscription, now)? {
            Some(instance) if now < instance.next_get => return Err(ErrorCode::ThrottlingQuotaExceeded),
            Some(instance) => {
                instance.next_get = instance.after_interval(now);
                // A client delays its first push by a random part of the interval.
                instance.next_push = now;
            }
            None => (subscription.id, subscription.metrics) = (0, Vec::new()),
        }
        Ok(subscription)
    }

    /// Decides whether a push may be decoded, and returns the prefixes of the metrics to keep. The client need not be
    /// known, because it may have got its subscription from another broker.
    pub(super) fn admit_push(
        &mut self,
        client: ClientIdentity,
        push: &TelemetryPush,
        subscriptions: &[MetricsSubscription],
        now: Instant,
    ) -> Result<Vec<String>, ErrorCode> {
        // Kafka reserves the ids 0 and 1.
        if client.instance_id.as_u128() <= 1 {
            return Err(ErrorCode::InvalidRequest);
        }
        let subscription = ClientSubscription::of(&client, subscriptions);
        let instance = self
            .instance(client, &subscription, now)?
            .ok_or(ErrorCode::UnknownSubscriptionId)?;
        if instance.is_terminated {
            return Err(ErrorCode::InvalidRequest);
        }
        let stale = if push.subscription_id == subscription.id {
            otlp::compression(push.compression).err()
        } else {
            Some(ErrorCode::UnknownSubscriptionId)
        };
        if let Some(error) = stale {
            // After these errors, a client asks for its subscription at once.
            instance.next_get = now;
            return Err(error);
        }
        if now < instance.next_push && !push.is_terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        instance.next_push = instance.after_interval(now);
        instance.next_get = instance.next_push;
        instance.is_terminated = push.is_terminating;
        Ok(subscription.metrics)
    }

    /// Fails if this second's decoding budget is used up.
    pub(super) fn check_decode_budget(&mut self, now: Instant) -> Result<(), ErrorCode> {
        self.advance(now);
        if self.second.1 >= DECODE_BYTES_PER_SECOND {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        Ok(())
    }

    pub(super) fn charge_decode_budget(&mut self, bytes: usize) {
        self.second.1 = self.second.1.saturating_add(bytes);
    }

    /// Replaces an instance's metrics. Returns the number of data points that were not kept.
    pub(super) fn store(&mut self, instance_id: Uuid, mut metrics: PushedMetrics, now: Instant) -> usize {
        let Some(instance) = self.instances.get_mut(&instance_id) else {
            return metrics.dropped + metrics.series.len();
        };
        self.series -= instance.series();
        let kept = metrics.series.len().min(MAX_SERIES - self.series);
        metrics.dropped += metrics.series.len() - kept;
        metrics.series.truncate(kept);
        metrics.series.shrink_to_fit();
        self.series += kept;
        let dropped = metrics.dropped;
        instance.report = Some(Arc::new(ClientReport {
            client: instance.client.clone(),
            metrics,
            received: now,
            interval: instance.interval,
            is_terminated: instance.is_terminated,
        }));
        dropped
    }

    /// The latest push of every instance that has pushed, sorted by instance id.
    pub(super) fn reports(&mut self, now: Instant) -> Vec<Arc<ClientReport>> {
        self.advance(now);
        let mut reports: Vec<_> = self
            .instances
            .values()
            .filter_map(|instance| instance.report.clone())
            .collect();
        reports.sort_by_key(|report| report.client.instance_id);
        reports
    }

    /// Finds or creates the client's instance. `None` if no metrics are requested from it, or if there is no room.
    fn instance(
        &mut self,
        client: ClientIdentity,
        subscription: &ClientSubscription,
        now: Instant,
    ) -> Result<Option<&mut ClientInstance>, ErrorCode> {
        self.advance(now);
        let id = client.instance_id;
        match self.instances.get(&id) {
            // Instance ids appear on `/metrics`, so knowing one must not be enough to replace its metrics.
            Some(known) if known.client.principal != client.principal => {
                return Err(ErrorCode::InvalidRequest);
            }
            None if self.instances.len() >= MAX_INSTANCES => return Ok(None),
            _ => {}
        }
        if subscription.metrics.is_empty() {
            self.series -= self.instances.remove(&id).map_or(0, |instance| instance.series());
            return Ok(None);
        }
        let instance = self.instances.entry(id).or_insert_with(|| ClientInstance {
            client: client.clone(),
            subscription_id: subscription.id,
            interval: subscription.interval(),
            next_get: now,
            next_push: now,
            last_seen: now,
            is_terminated: false,
            report: None,
        });
        if instance.subscription_id != subscription.id {
            instance.subscription_id = subscription.id;
            instance.interval = subscription.interval();
            (instance.next_get, instance.next_push) = (now, now);
        }
        (instance.client, instance.last_seen) = (client, now);
        Ok(Some(instance))
    }

    /// Once a second, renews the decoding budget and removes expired instances.
    fn advance(&mut self, now: Instant) {
        if now >= self.second.0 + SECOND {
            self.second = (now, 0);
            self.instances.retain(|_, instance| !instance.is_expired(now));
            self.series = self.instances.values().map(ClientInstance::series).sum();
        }
    }
}
