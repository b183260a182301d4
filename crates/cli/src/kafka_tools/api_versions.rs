//! `kafka-broker-api-versions`: sends ApiVersions to every live broker at its advertised address.

use std::{process::ExitCode, time::Duration};

use anyhow::{Context, ensure};
use protocol::ApiKey;
use protocol::grpc::v1::ListBrokersRequest;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use transport::Dialer;

use super::{connection::ToolConnectionArgs, print_fields};
use crate::printable::print_line;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// An encoded ApiVersions v0 request with its length prefix: key 18, version 0, correlation id 1, no client id. A
/// broker serves it without authentication.
const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];

/// Print the API versions that each broker supports.
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-broker-api-versions")]
pub(super) struct BrokerApiVersionsArgs {
    #[command(flatten)]
    connection: ToolConnectionArgs,
}

impl BrokerApiVersionsArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        self.connection.run(async |mut session| {
            // Racks need Describe on the cluster, which a health check's user may lack.
            let details = session.admin.list_brokers(ListBrokersRequest {}).await;
            let details = details.map_or_default(|response| response.into_inner().brokers);
            for broker in &session.listener.brokers {
                let Some(address) = &broker.address else { continue };
                let id = broker.broker_id;
                let rack = details
                    .iter()
                    .find(|node| node.broker_id == id && !node.rack.is_empty());
                let rack = rack.map_or("null", |node| &node.rack);
                let node = format!("{address} (id: {id} rack: {rack} isFenced: false)");
                match query(&session.dialer, address).await {
                    Ok(apis) => {
                        print_line!("{node} -> (");
                        for (index, api) in apis.iter().enumerate() {
                            let comma = if index + 1 < apis.len() { "," } else { "" };
                            print_fields(&[String::new(), format!("{api}{comma}")]);
                        }
                        print_line!(")");
                    }
                    // As in Kafka, this is not a failure: a port that is published to the host is unreachable in the container.
                    Err(error) => print_line!("{node} -> ERROR: {}", crate::error_message(&error)),
                }
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

async fn query(dialer: &Dialer, address: &str) -> anyhow::Result<Vec<String>> {
    let apis = async { exchange(dialer.open_stream(address).await?).await };
    tokio::time::timeout(REQUEST_TIMEOUT, apis)
        .await
        .context("the ApiVersions request timed out")?
}

/// Sends an ApiVersions request on the stream, and formats the response as one line per API, in the order of the API
/// keys.
async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> anyhow::Result<Vec<String>> {
    stream.write_all(&REQUEST).await?;
    stream.flush().await?;
    let (_length, correlation_id) = (stream.read_i32().await?, stream.read_i32().await?);
    ensure!(correlation_id == 1, "the port does not serve the Kafka protocol");
    let error_code = stream.read_i16().await?;
    ensure!(error_code == 0, "ApiVersions failed with error code {error_code}");
    let count = u16::try_from(stream.read_i32().await?).context("the ApiVersions response is malformed")?;
    let mut apis = Vec::new();
    for _ in 0..count {
        apis.push((
            stream.read_i16().await?,
            stream.read_i16().await?,
            stream.read_i16().await?,
        ));
    }
    apis.sort_unstable();
    let line = |(key, min, max): (i16, i16, i16)| {
        let name = ApiKey::try_from(key).map_or_else(|()| "UNKNOWN".to_owned(), |api| format!("{api:?}"));
        let range = if min == max {
            min.to_string()
        } else {
            format!("{min} to {max}")
        };
        format!("{name}({key}): {range} [usable: {max}]")
    };
    Ok(apis.into_iter().map(line).collect())
}
