//! Lists and describes the transactions that this broker coordinates, for operators.

use coordinator::transaction::{
    ListFilter, ListedTransaction, TransactionReply, TransactionRequest, TransactionView, TransactionalId,
};
use protocol::ErrorCode;

use super::TransactionCoordinator;

impl TransactionCoordinator {
    /// Describes one transactional id, if this broker is its coordinator.
    pub(crate) async fn describe(&self, transactional_id: &str) -> Result<TransactionView, ErrorCode> {
        let id = TransactionalId::from(transactional_id);
        if !id.is_valid() {
            return Err(ErrorCode::InvalidRequest);
        }
        match self
            .ask(transactional_id, TransactionRequest::Describe(id))
            .await?
        {
            TransactionReply::Described(view) => Ok(view),
            other => Err(unexpected(&other)),
        }
    }

    /// Lists this broker's transactional ids that match the filter. Fails if the coordinator of one of its
    /// `__transaction_state` partitions is not ready.
    pub(crate) async fn list(&self, filter: ListFilter) -> Result<Vec<ListedTransaction>, ErrorCode> {
        let mut listed = Vec::new();
        for response in self.call_all_shards(&TransactionRequest::List(filter)).await {
            match response {
                Ok(TransactionReply::Listed(some)) => listed.extend(some),
                Ok(other) => return Err(unexpected(&other)),
                // The shard has moved to another broker.
                Err(ErrorCode::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }
}

fn unexpected(response: &TransactionReply) -> ErrorCode {
    tracing::error!(
        ?response,
        "the transaction coordinator returned an unexpected response type"
    );
    ErrorCode::UnknownServerError
}
