//! Asks a cluster where its users sign in. The request has no credentials.

use anyhow::{anyhow, ensure};
use futures::future::select_ok;
use http_body_util::{BodyExt, Limited};
use security::sasl::oidc::{LOGIN_PATH, OidcSettings};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, StatusCode};

use super::MAX_RESPONSE_BYTES;
use super::selection::ClusterAddress;
use crate::admin::{ClientConfig, ConnectionArgs, no_response};

/// The settings of the first broker that responds, or `None` if its port has no single sign-on.
pub(super) async fn oidc_settings(
    target: &ConnectionArgs,
    cluster: &ClusterAddress,
    config: &ClientConfig,
) -> anyhow::Result<Option<OidcSettings>> {
    // All are asked at once, so that one that hangs delays no command.
    let attempts = cluster.addresses().map(|address| {
        let broker = ConnectionArgs {
            bootstrap_server: Some(address.clone()),
            ..target.clone()
        };
        Box::pin(async move { ask(&broker, config.clone()).await })
    });
    Ok(select_ok(attempts).await?.0)
}

async fn ask(broker: &ConnectionArgs, config: ClientConfig) -> anyhow::Result<Option<OidcSettings>> {
    let mut channel = broker.channel_with(config).await?;
    let request = Request::get(LOGIN_PATH).body(Body::empty())?;
    let response = channel
        .call(request)
        .await
        .map_err(|error| no_response(&error, &error.to_string()))?;
    ensure!(
        response.status() != StatusCode::SERVICE_UNAVAILABLE,
        "the broker is not ready: retry, or use another broker"
    );
    // The channel reports a 401 as a gRPC status.
    if !response.status().is_success() || Status::from_header_map(response.headers()).is_some() {
        return Ok(None);
    }
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES)
        .collect()
        .await;
    let body = body.map_err(|error| anyhow!("the response did not arrive: {error}"))?;
    Ok(serde_json::from_slice(&body.to_bytes()).ok())
}
