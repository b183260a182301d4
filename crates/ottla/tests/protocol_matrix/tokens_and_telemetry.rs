//! Delegation token requests on a listener without authentication, and client telemetry.

use harness::{Client, DevNode, text};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    GetTelemetrySubscriptionsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
    PushTelemetryRequest, RenewDelegationTokenRequest,
};
use protocol::ErrorCode;

const NOT_ALLOWED: i16 = ErrorCode::DelegationTokenRequestNotAllowed.code();

pub(crate) fn create_token(node: &DevNode, version: i16) {
    let response = node
        .client()
        .call(version, &CreateDelegationTokenRequest::default());
    assert_eq!((response.error_code, response.hmac.len()), (NOT_ALLOWED, 0));
}

pub(crate) fn renew_token(node: &DevNode, version: i16) {
    let response = node
        .client()
        .call(version, &RenewDelegationTokenRequest::default());
    assert_eq!(
        (response.error_code, response.expiry_timestamp_ms),
        (NOT_ALLOWED, -1)
    );
}

pub(crate) fn expire_token(node: &DevNode, version: i16) {
    let response = node
        .client()
        .call(version, &ExpireDelegationTokenRequest::default());
    assert_eq!(
        (response.error_code, response.expiry_timestamp_ms),
        (NOT_ALLOWED, -1)
    );
}

pub(crate) fn describe_tokens(node: &DevNode, version: i16) {
    let response = node
        .client()
        .call(version, &DescribeDelegationTokenRequest::default());
    assert_eq!((response.error_code, response.tokens.len()), (NOT_ALLOWED, 0));
}

pub(crate) fn get_subscriptions(node: &DevNode, version: i16) {
    let response = node
        .client()
        .call(version, &GetTelemetrySubscriptionsRequest::default());
    assert_eq!((response.error_code, response.push_interval_ms), (0, 300_000));
    assert!(response.requested_metrics.is_empty() && !response.client_instance_id.is_nil());
}

/// Sets the key `metrics` of the subscription `matrix`, or deletes it.
fn subscribe(client: &mut Client, metrics: Option<&str>) {
    let change = AlterableConfig::default()
        .with_name(text("metrics"))
        .with_config_operation(metrics.is_none().into())
        .with_value(metrics.map(text));
    let subscription = AlterConfigsResource::default()
        .with_resource_type(16)
        .with_resource_name(text("matrix"))
        .with_configs(vec![change]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![subscription]);
    assert_eq!(client.call(1, &request).responses[0].error_code, 0);
}

pub(crate) fn push(node: &DevNode, version: i16) {
    /// OTLP's `MetricsData` with the gauge `m`, whose value is the integer 7.
    const GAUGE: &[u8] = b"\x0a\x14\x12\x12\x12\x10\x0a\x01m\x2a\x0b\x0a\x09\x31\x07\0\0\0\0\0\0\0";
    let mut client = node.client();
    subscribe(&mut client, Some("m"));
    let listed = client
        .call(0, &ListConfigResourcesRequest::default())
        .config_resources;
    let subscription = client.call(0, &GetTelemetrySubscriptionsRequest::default());
    let request = PushTelemetryRequest::default()
        .with_client_instance_id(subscription.client_instance_id)
        .with_subscription_id(subscription.subscription_id)
        .with_metrics(GAUGE.into());
    let oversized = request
        .clone()
        .with_terminating(true)
        .with_metrics(vec![0; (1 << 20) + 1].into());
    let codes = [&request, &request, &oversized].map(|request| client.call(version, request).error_code);
    let page = node.http_get("/metrics").unwrap();
    subscribe(&mut client, None);

    assert_eq!(listed[0].resource_name.as_str(), "matrix");
    let expected = [
        ErrorCode::None,
        ErrorCode::ThrottlingQuotaExceeded,
        ErrorCode::TelemetryTooLarge,
    ];
    assert_eq!(codes, expected.map(ErrorCode::code));
    assert!(page.contains("metric=\"m\"} 7.0\n"), "{page}");
    assert_eq!(
        client.call(version, &request).error_code,
        ErrorCode::UnknownSubscriptionId.code()
    );
}
