//! GetTelemetrySubscriptions (key 71) and PushTelemetry (key 72), version 0 (KIP-714).
//!
//! Both are advertised even without a subscription, because a Java client that finds them missing never asks again.

use kafka_protocol::{
    messages::{
        ApiKey, GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
        PushTelemetryResponse,
    },
    protocol::StrBytes,
};
use protocol::ErrorCode;

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;
use broker::clients::telemetry::{ACCEPTED_COMPRESSION, TelemetryPush};

pub(crate) const GET_SUBSCRIPTIONS: KafkaApi =
    KafkaApi::new(ApiKey::GetTelemetrySubscriptions, 0, 0, |request, body| {
        run(request, body, get_subscriptions)
    });
pub(crate) const PUSH: KafkaApi = KafkaApi::new(ApiKey::PushTelemetry, 0, 0, |request, body| {
    run(request, body, push)
});

async fn get_subscriptions(
    request: RequestContext,
    message: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let response = GetTelemetrySubscriptionsResponse::default();
    match request.service.telemetry_subscription(message.client_instance_id) {
        Ok((instance_id, subscription, max_bytes)) => response
            .with_client_instance_id(instance_id)
            .with_subscription_id(subscription.id)
            .with_accepted_compression_types(ACCEPTED_COMPRESSION.to_vec())
            .with_push_interval_ms(subscription.interval_ms)
            .with_telemetry_max_bytes(i32::try_from(max_bytes).unwrap_or(i32::MAX))
            // Prometheus counters are cumulative, and a client may push to another broker at any time.
            .with_delta_temporality(false)
            .with_requested_metrics(
                subscription
                    .metrics
                    .into_iter()
                    .map(StrBytes::from_string)
                    .collect(),
            ),
        Err(error) => response.with_error_code(error.code()),
    }
}

async fn push(request: RequestContext, message: PushTelemetryRequest) -> PushTelemetryResponse {
    let pushed = request.service.push_telemetry(TelemetryPush {
        instance_id: message.client_instance_id,
        subscription_id: message.subscription_id,
        is_terminating: message.terminating,
        compression: message.compression_type,
        payload: message.metrics,
    });
    PushTelemetryResponse::default().with_error_code(pushed.await.err().map_or(0, ErrorCode::code))
}
