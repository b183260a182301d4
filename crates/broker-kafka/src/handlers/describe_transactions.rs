//! DescribeTransactions (key 65), version 0: transactional ids that this broker coordinates, with the partitions in which
//! their transactions are open.

use coordinator::transaction::TransactionView;
use kafka_protocol::{
    messages::{
        ApiKey, DescribeTransactionsRequest, DescribeTransactionsResponse, TopicName as WireTopicName,
        describe_transactions_response::{TopicData, TransactionState},
    },
    protocol::StrBytes,
};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DescribeTransactions, 0, 0, |request, body| {
    run(request, body, handle)
});

async fn handle(
    request: RequestContext,
    message: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut states = Vec::with_capacity(message.transactional_ids.len());
    for id in message.transactional_ids {
        let state = match request.service.describe_transaction(&id).await {
            Ok(view) => described(view),
            Err(error) => TransactionState::default().with_error_code(error.code()),
        };
        states.push(state.with_transactional_id(id));
    }
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

fn described(view: TransactionView) -> TransactionState {
    let topics = view.partitions.topics().map(|(name, partitions)| {
        TopicData::default()
            .with_topic(WireTopicName(StrBytes::from_string(name.to_string())))
            .with_partitions(partitions.iter().map(|partition| partition.get()).collect())
    });
    TransactionState::default()
        .with_transaction_state(StrBytes::from_static_str(view.status.name()))
        .with_transaction_timeout_ms(view.timeout_ms)
        .with_transaction_start_time_ms(view.started_ms.unwrap_or(-1))
        .with_producer_id(view.producer.id.get().into())
        .with_producer_epoch(view.producer.epoch.0)
        .with_topics(topics.collect())
}
