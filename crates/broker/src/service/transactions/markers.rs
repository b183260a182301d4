//! Transaction markers written by a client. Operators use them to end transactions unknown to any coordinator.

use futures::StreamExt;
use protocol::{ErrorCode, PartitionIndex, TopicPartition};
use replication::EndTransaction;
use security::acl::Operation;
use tokio::time::Instant;

use crate::audit::AuditedOperation;
use crate::relay::write_markers_locally;
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, TopicRef};

/// A transaction marker for one partition that a client requested with WriteTxnMarkers, usually to abort a hanging
/// transaction.
#[derive(Clone, Debug)]
pub struct WriteTxnMarkersRequestEntry {
    pub topic: TopicRef,
    pub partition: PartitionIndex,
    pub end: EndTransaction,
}

impl CallerScopedBrokerService {
    /// The timestamp for new markers.
    pub fn timestamp(&self) -> i64 {
        self.broker(AuthorizationGrant::FREE).clock.stamp_ms()
    }

    /// Writes markers to partitions that this broker leads, waiting until `deadline`. Returns one result per marker, in
    /// order.
    pub async fn write_markers(
        &self,
        markers: Vec<WriteTxnMarkersRequestEntry>,
        deadline: Instant,
    ) -> Vec<Result<(), ErrorCode>> {
        let image = self.image();
        // As in Kafka, either permission is sufficient.
        let allowed = if self.view().may_with_cluster(Operation::ClusterAction) {
            Ok(AuthorizationGrant::FREE)
        } else {
            self.authorize_cluster(Operation::Alter)
        };
        let grant = match allowed {
            Ok(grant) => grant,
            Err(rejected) => return vec![Err(rejected); markers.len()],
        };
        let mut results = vec![Err(ErrorCode::UnknownTopicOrPartition); markers.len()];
        let found = markers.into_iter().enumerate().filter_map(|(index, marker)| {
            let topic = marker.topic.look_up(&image).ok()?;
            topic.partitions.contains_key(&marker.partition).then(|| {
                self.audit_change(AuditedOperation::WriteMarker, [topic.name.as_str()]);
                let tp = TopicPartition::new(topic.id, marker.partition);
                (index, (tp, marker.end))
            })
        });
        let (indices, ends): (Vec<usize>, Vec<_>) = found.unzip();
        let mut ended = write_markers_locally(self.broker(grant), ends, deadline);
        while let Some((nth, result)) = ended.next().await {
            results[indices[nth]] = result;
        }
        results
    }
}
