//! ListTransactions (key 66), versions 0–2: the transactional ids that this broker coordinates. Clients ask every broker.
//! Filters by state, producer, duration (from version 1) and name (from version 2).

use std::collections::BTreeSet;

use coordinator::{
    group::TopicPattern,
    transaction::{ListFilter, TransactionStatus},
};
use kafka_protocol::{
    messages::{
        ApiKey, ListTransactionsRequest, ListTransactionsResponse, TransactionalId as WireTransactionalId,
        list_transactions_response::TransactionState,
    },
    protocol::StrBytes,
};
use protocol::{ErrorCode, ProducerId};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ListTransactions, 0, 2, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: ListTransactionsRequest) -> ListTransactionsResponse {
    let unknown = message.state_filters.iter();
    let unknown = unknown.filter(|state| TransactionStatus::from_name(state).is_none());
    let response = ListTransactionsResponse::default().with_unknown_state_filters(unknown.cloned().collect());
    let filter = match filter(&message) {
        Ok(filter) => filter,
        Err(error) => return response.with_error_code(error.code()),
    };
    match request.service.list_transactions(filter).await {
        Ok(listed) => {
            let states = listed.into_iter().map(|listed| {
                let id = StrBytes::from_string(listed.transactional_id.to_string());
                TransactionState::default()
                    .with_transactional_id(WireTransactionalId(id))
                    .with_producer_id(listed.producer_id.get().into())
                    .with_transaction_state(StrBytes::from_static_str(listed.status.name()))
            });
            response.with_transaction_states(states.collect())
        }
        Err(error) => response.with_error_code(error.code()),
    }
}

fn filter(message: &ListTransactionsRequest) -> Result<ListFilter, ErrorCode> {
    // A filter with only unknown states matches nothing.
    let states = message.state_filters.iter();
    let statuses: BTreeSet<TransactionStatus> = states
        .filter_map(|state| TransactionStatus::from_name(state))
        .collect();
    let pattern = message.transactional_id_pattern.as_deref();
    let pattern = pattern.filter(|pattern| !pattern.is_empty());
    Ok(ListFilter {
        statuses: (!message.state_filters.is_empty()).then_some(statuses),
        producer_ids: message
            .producer_id_filters
            .iter()
            .map(|id| ProducerId(id.0))
            .collect(),
        longer_than_ms: (message.duration_filter >= 0).then_some(message.duration_filter),
        pattern: pattern
            .map(TopicPattern::compile)
            .transpose()
            .map_err(|_not_a_pattern| ErrorCode::InvalidRegularExpression)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_match_as_in_kafka() {
        let nothing = filter(&ListTransactionsRequest::default()).expect("no pattern");
        assert_eq!((nothing.statuses, nothing.longer_than_ms), (None, None));
        let named = |names: &[&'static str]| {
            let names = names.iter().map(|&name| StrBytes::from_static_str(name));
            let message = ListTransactionsRequest::default().with_state_filters(names.collect());
            filter(&message).expect("no pattern").statuses
        };
        assert_eq!(
            named(&["Ongoing", "Going"]),
            Some(BTreeSet::from([TransactionStatus::Ongoing]))
        );
        assert_eq!(named(&["Going"]), Some(BTreeSet::new()), "nothing passes");
        let by_name = |pattern| {
            let pattern = Some(StrBytes::from_static_str(pattern));
            let message = ListTransactionsRequest::default().with_transactional_id_pattern(pattern);
            filter(&message).map(|filter| filter.pattern.is_some())
        };
        assert_eq!(by_name("a.*"), Ok(true));
        assert_eq!(by_name(""), Ok(false));
        assert_eq!(by_name("("), Err(ErrorCode::InvalidRegularExpression));
    }
}
