//! Asks a broker about the topic that `ottla produce` writes to.

use std::time::Duration;

use protocol::grpc::v1::records_client::RecordsClient;
use protocol::grpc::v1::{DescribeDestinationRequest, DescribeDestinationResponse};

use super::{ClientConfig, ConnectionArgs, block_on};

/// It covers a broker's own waits for a partition's leader.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns `None` if the broker does not tell, for example because it is Kafka, or because the login does not work over gRPC.
pub(crate) fn describe_destination(
    target: &ConnectionArgs,
    config: ClientConfig,
    request: DescribeDestinationRequest,
) -> Option<DescribeDestinationResponse> {
    let lookup = async {
        let mut records = RecordsClient::new(target.channel_with(config).await.ok()?);
        Some(records.describe_destination(request).await.ok()?.into_inner())
    };
    block_on(async { tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()? }).ok()?
}
