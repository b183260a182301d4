//! Describes transactions from the state of local coordinators and partition leaders.

use coordinator::transaction::{ListFilter, ListedTransaction, TransactionView};
use protocol::{ErrorCode, PartitionIndex, ProducerId, TopicName, TopicPartition};
use replication::ProducerEntry;
use security::acl::Operation;

use crate::service::CallerScopedBrokerService;
use crate::service::access::AuthorizationGrant;

impl CallerScopedBrokerService {
    /// Describes a transactional id, if this broker coordinates it.
    pub async fn describe_transaction(&self, transactional_id: &str) -> Result<TransactionView, ErrorCode> {
        let grant = self.authorize_transactional_id(Operation::Describe, transactional_id)?;
        let mut described = self.broker(grant).transactions.describe(transactional_id).await?;
        let view = self.view();
        described.partitions = described
            .partitions
            .iter()
            .filter(|(topic, _)| view.may_with_topic(topic.as_str(), Operation::Describe))
            .map(|(topic, partition)| (topic.clone(), partition))
            .collect();
        Ok(described)
    }

    /// Lists the transactional ids that this broker coordinates and that match the filter.
    pub async fn list_transactions(&self, filter: ListFilter) -> Result<Vec<ListedTransaction>, ErrorCode> {
        // Ids that the caller may not describe are omitted.
        let mut listed = self
            .broker(AuthorizationGrant::FREE)
            .transactions
            .list(filter)
            .await?;
        let view = self.view();
        listed.retain(|listed| {
            view.may_with_transactional_id(listed.transactional_id.as_str(), Operation::Describe)
        });
        Ok(listed)
    }

    /// A partition's producer state in this broker's replica, which may be a follower.
    pub fn producers(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<Vec<(ProducerId, ProducerEntry)>, ErrorCode> {
        TopicName::new(topic).map_err(|_| ErrorCode::InvalidTopicException)?;
        let view = self.view();
        let topic = view.topic_named(topic, Operation::Read)?;
        let tp = TopicPartition::new(topic.id, partition);
        let replica = self.broker(topic.grant).replicas.partition(tp)?;
        Ok(replica.log().producers())
    }
}
