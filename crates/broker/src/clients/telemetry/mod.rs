//! Client telemetry (KIP-714): the metrics that clients push because a subscription asks for them.
//!
//! Each broker keeps the latest push of each of its clients in memory. `registry` decides who may push when, [`otlp`]
//! decodes a push, and `views` renders the result for `/metrics` and the admin API. This module connects them.

pub mod otlp;
mod registry;
#[cfg(test)]
mod tests;
mod views;

use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use bytes::Bytes;
use imbl::OrdMap;
use metadata::ConfigResource;
use metadata::configs::{MetricsSubscription, subscription_names};
use parking_lot::Mutex;
use protocol::grpc::v1::ClientMetricsInstance;
use protocol::{BrokerId, ErrorCode};
use server::http::{MetricsCollector, RenderedSeries, SeriesBudget};
use tokio::sync::Semaphore;
use uuid::Uuid;

pub use self::otlp::ACCEPTED_COMPRESSION;
pub(crate) use self::registry::ClientSubscription;
use self::registry::{ClientIdentity, InstanceRegistry};
use super::caller::Caller;
use crate::control_plane::session::MetadataImageStore;
use crate::metric_names;

/// The content of a PushTelemetry request.
#[derive(Clone, Debug)]
pub struct TelemetryPush {
    pub instance_id: Uuid,
    pub subscription_id: i32,
    /// Whether this is the client's last push.
    pub is_terminating: bool,
    /// Kafka's code for the payload's compression.
    pub compression: i8,
    pub payload: Bytes,
}

/// This broker's client telemetry. Clones share the state.
#[derive(Clone, Debug)]
pub struct ClientTelemetry(Arc<TelemetryState>);

#[derive(Debug)]
struct TelemetryState {
    images: MetadataImageStore,
    max_bytes: usize,
    compiled: Mutex<CompiledSubscriptions>,
    registry: Mutex<InstanceRegistry>,
    /// Allows one push at a time to be decoded, which bounds the memory and CPU that telemetry uses.
    decoding: Arc<Semaphore>,
}

/// The subscriptions, with the configuration from which they were compiled.
#[derive(Debug, Default)]
struct CompiledSubscriptions {
    configs: OrdMap<ConfigResource, OrdMap<String, String>>,
    subscriptions: Arc<[MetricsSubscription]>,
}

impl ClientTelemetry {
    /// `max_bytes` is `telemetry.max.bytes`.
    pub fn new(images: MetadataImageStore, max_bytes: usize) -> Self {
        Self(Arc::new(TelemetryState {
            images,
            max_bytes,
            compiled: Mutex::default(),
            registry: Mutex::new(InstanceRegistry::new(Instant::now())),
            decoding: Arc::new(Semaphore::new(1)),
        }))
    }

    /// The current subscriptions. They are compiled again only when one has changed.
    pub(crate) fn subscriptions(&self) -> Arc<[MetricsSubscription]> {
        let mut compiled = self.0.compiled.lock();
        let image = self.0.images.current();
        if !compiled.configs.ptr_eq(&image.configs) {
            let known = compiled
                .subscriptions
                .iter()
                .map(|subscription| subscription.name.as_str());
            let is_changed = subscription_names(&image).chain(known).any(|name| {
                let resource = ConfigResource::ClientMetrics(name.to_owned());
                compiled.configs.get(&resource) != image.configs.get(&resource)
            });
            if is_changed {
                compiled.subscriptions = MetricsSubscription::all(&image).into();
            }
            compiled.configs = image.configs.clone();
        }
        Arc::clone(&compiled.subscriptions)
    }

    /// Handles GetTelemetrySubscriptions.
    pub(crate) fn subscribe(
        &self,
        instance_id: Uuid,
        caller: &Caller,
    ) -> Result<ClientSubscription, ErrorCode> {
        let (client, subscriptions) = (ClientIdentity::of(instance_id, caller), self.subscriptions());
        self.0
            .registry
            .lock()
            .subscribe(client, &subscriptions, Instant::now())
    }

    /// Handles PushTelemetry.
    pub(crate) async fn push(&self, push: TelemetryPush, caller: &Caller) -> Result<(), ErrorCode> {
        let result = self.validate_and_store(push, caller).await;
        let outcome = result.err().unwrap_or(ErrorCode::None).name();
        metrics::counter!(metric_names::TELEMETRY_PUSHES, "error" => outcome).increment(1);
        result
    }

    async fn validate_and_store(&self, push: TelemetryPush, caller: &Caller) -> Result<(), ErrorCode> {
        let (client, subscriptions) = (ClientIdentity::of(push.instance_id, caller), self.subscriptions());
        let prefixes = self
            .0
            .registry
            .lock()
            .admit_push(client, &push, &subscriptions, Instant::now())?;
        if push.payload.len() > self.0.max_bytes {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        let state = Arc::clone(&self.0);
        // The blocking task holds the permit, because it continues if the connection closes.
        let permit = Arc::clone(&state.decoding).acquire_owned().await;
        let decode = move || {
            let _permit = permit;
            state.registry.lock().check_decode_budget(Instant::now())?;
            let limit = otlp::MAX_DECOMPRESSED_BYTES.max(state.max_bytes);
            let plain = otlp::decompress(push.compression, &push.payload, limit);
            // Empty blocks take time to decompress, although they yield no bytes.
            let cost = plain.as_ref().map_or(limit, Vec::len).max(push.payload.len());
            state.registry.lock().charge_decode_budget(cost);
            let metrics = otlp::decode(&plain?, &prefixes)?;
            let dropped = state
                .registry
                .lock()
                .store(push.instance_id, metrics, Instant::now());
            metrics::counter!(metric_names::TELEMETRY_DROPPED).increment(dropped as u64);
            Ok(())
        };
        tokio::task::spawn_blocking(decode)
            .await
            .unwrap_or(Err(ErrorCode::UnknownServerError))
    }

    /// The clients that have pushed metrics. With an `instance_id`, only that client, including its metrics.
    pub(crate) fn describe(&self, broker: BrokerId, instance_id: &str) -> Vec<ClientMetricsInstance> {
        let now = Instant::now();
        let reports = self.0.registry.lock().reports(now);
        let requested = reports
            .iter()
            .filter(|report| instance_id.is_empty() || base64_id(report.client.instance_id) == instance_id);
        requested
            .map(|report| views::describe(report, broker, !instance_id.is_empty(), now))
            .collect()
    }
}

/// The clients' metrics on `/metrics`.
#[derive(Debug)]
pub struct ClientSeries(pub ClientTelemetry, pub SeriesBudget);

impl MetricsCollector for ClientSeries {
    fn collect(&self) -> RenderedSeries {
        let Self(ClientTelemetry(state), budget) = self;
        let reports = state.registry.lock().reports(Instant::now());
        views::prometheus(reports, *budget)
    }
}

/// Formats an id as Kafka does: 22 characters of URL-safe Base64.
pub(crate) fn base64_id(id: Uuid) -> String {
    base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(id.as_bytes())
}
