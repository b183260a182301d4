//! Checks and reports cordoned log directories (KIP-1066).

use std::path::Path;

use metadata::configs::{cordons, list_items};
use metadata::{ConfigResource, records};
use protocol::ErrorCode;
use protocol::grpc::v1::{AlterConfigsResource, ConfigOp, KafkaError};
use storage::LogDirLookup;

use crate::cordons::look_up;
use crate::relay::kafka_error;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService};
use crate::serving_node::ServingNode;

impl CallerScopedBrokerService {
    /// Whether this broker's log directory at `path` is cordoned.
    pub fn is_cordoned(&self, path: &Path) -> bool {
        let found = self.broker(AuthorizationGrant::FREE).logs.directory_at(path);
        matches!(found, LogDirLookup::Online(id) if cordons::covers_directory(&self.image(), self.broker_id(), id))
    }

    /// The error for a change that cordons an unknown path. Only a broker knows its paths, so other nodes accept only `*`
    /// and the paths that are cordoned already.
    pub(super) fn unknown_cordon(&self, resource: &AlterConfigsResource) -> Option<KafkaError> {
        let change = resource.configs.iter().find(|change| {
            change.key == cordons::PATHS_KEY && matches!(change.op(), ConfigOp::Set | ConfigOp::Append)
        })?;
        let mut paths = list_items(change.value.as_deref()?)
            .into_iter()
            .filter(|&path| path != "*");
        let (target, me) = (
            records::resource_from_record(resource.resource_type, &resource.resource_name).ok()?,
            self.broker_id(),
        );
        if let ServingNode::Broker(broker) = self.node(AuthorizationGrant::FREE)
            && target == ConfigResource::Broker(me)
        {
            let path = paths.find(|path| matches!(look_up(broker, path), LogDirLookup::Unknown))?;
            return Some(kafka_error(
                ErrorCode::InvalidRequest,
                format!("cannot cordon {path:?}: it is not in log.dirs of broker {me}"),
            ));
        }
        let image = self.image();
        let cordoned = list_items(image.config(&target, cordons::PATHS_KEY).unwrap_or_default());
        let path = paths.find(|path| !cordoned.contains(path))?;
        Some(kafka_error(
            ErrorCode::InvalidConfig,
            format!(
                "node {me} cannot check the path {path:?}; set cordoned.log.dirs for one broker, and connect to that broker"
            ),
        ))
    }
}
