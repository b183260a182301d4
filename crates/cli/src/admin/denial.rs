//! Words a denial that arrived over the Kafka protocol, which carries only an error code. Over gRPC, the broker words it.

use std::time::Duration;

use protocol::grpc::v1::DescribeListenerRequest;
use security::acl::{Operation, ResourceType};

use super::{ClientConfig, ConnectionArgs, admin_client, block_on};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Names the user that `config` logs in as, and the ACL that it lacks.
pub(crate) fn denial(
    target: &ConnectionArgs,
    config: Option<ClientConfig>,
    operation: Operation,
    resource_type: ResourceType,
    name: &str,
) -> String {
    // Only the broker knows the principal of a certificate or a token.
    let lookup = async {
        let mut admin = admin_client(target.channel_with(config?).await.ok()?);
        let listener = admin.describe_listener(DescribeListenerRequest {}).await.ok()?;
        Some(listener.into_inner().principal).filter(|principal| !principal.is_empty())
    };
    let principal = block_on(async { tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()? });
    let principal = principal.ok().flatten().unwrap_or_else(|| "your user".to_owned());
    format!("not authorized: {principal} lacks the permission {operation} on {resource_type} {name}")
}
