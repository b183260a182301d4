//! Lists the cluster's transactional ids by querying every broker.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::transaction::{ListFilter, TransactionStatus};
use protocol::grpc::v1::{ListTransactionsRequest, ListTransactionsResponse, TransactionSummary};
use protocol::{BrokerId, ProducerId, TRANSACTION_STATE};
use tokio::time::{Instant, sleep};
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

use super::describe::partitions_to_wire;
use super::{PAUSE, REQUEST_TIMEOUT, TIMEOUT, TransactionAdmin, coordinators};
use crate::control_plane::controller_client::MetadataReadBarrierTimeout;
use crate::control_plane::session::MetadataImageStore;
use crate::service::{ForwardingPolicy, ServiceError, ServiceResult, fan_out};

/// The gRPC header with which a broker that forwards ListTransactions tells the receiver not to ask the controller
/// whether its metadata is current, as long as its heartbeats are recent
/// ([`MetadataFreshnessCheckMethod::Heartbeats`]).
const SKIP_CONTROLLER_CHECK_HEADER: &str = "ottla-heartbeats-suffice";

/// How a broker checks that its metadata names the current transaction coordinators, before it reports a transaction
/// list as complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataFreshnessCheckMethod {
    /// Check that the metadata is current with a request to the controller. This is for callers that act on a
    /// transaction's absence from the list.
    Controller,
    /// Rely on recent heartbeat responses, and send a request to the controller only if those are stale. This is for
    /// lists that are only displayed.
    Heartbeats,
}

impl MetadataFreshnessCheckMethod {
    /// Returns how the request's sender requires this broker to check that its metadata is current.
    pub fn of_request(forwarding: ForwardingPolicy, headers: &MetadataMap) -> Self {
        if forwarding == ForwardingPolicy::LocalOnly && !headers.contains_key(SKIP_CONTROLLER_CHECK_HEADER) {
            Self::Controller
        } else {
            Self::Heartbeats
        }
    }

    fn pass_on<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self == Self::Heartbeats {
            request
                .metadata_mut()
                .insert(SKIP_CONTROLLER_CHECK_HEADER, MetadataValue::from_static("1"));
        }
        request
    }

    fn needs_controller(self, images: &MetadataImageStore) -> bool {
        self == Self::Controller
            || !images.is_in_contact()
            || coordinators(&images.current()) != coordinators(&images.received())
    }
}

impl TransactionAdmin<'_> {
    /// Lists the transactions that match the filters. Fails if a filter names an unknown state.
    pub(crate) async fn list(
        self,
        request: ListTransactionsRequest,
        forwarding: ForwardingPolicy,
        confirmation: MetadataFreshnessCheckMethod,
    ) -> ServiceResult<ListTransactionsResponse> {
        let filter = filter(&request)?;
        if forwarding == ForwardingPolicy::LocalOnly {
            return Ok(self.list_transactions_here(filter, confirmation).await);
        }
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let image = self.0.images.current();
            let brokers = image.live_brokers().map(|broker| broker.id);
            let call = |id| self.list_transactions_of(id, request.clone(), confirmation);
            let replies = fan_out(brokers, None, call).await.into_iter();
            let responses = replies.map(|(id, reply)| {
                reply.unwrap_or_else(|error| ListTransactionsResponse {
                    unavailable: vec![format!("broker {id}: {error}")],
                    ..ListTransactionsResponse::default()
                })
            });
            let queried_coordinators = coordinators(&image);
            let mut all = merged(responses.collect());
            let without = queried_coordinators
                .iter()
                .filter(|(_, leader, _)| leader.is_none())
                .count();
            if without > 0 {
                all.unavailable.push(format!(
                    "{without} of {} partitions of {TRANSACTION_STATE} have no leader, so their transactions have \
                     no coordinator",
                    queried_coordinators.len()
                ));
            }
            // A lagging image may not contain the current coordinator.
            if let Err(error) = self.confirm_coordinators(confirmation).await {
                all.unavailable
                    .push(format!("broker {}: {error}", self.0.config.node_id));
            }
            if coordinators(&self.0.images.current()) != queried_coordinators {
                let moved = "the transaction coordinators changed during the request";
                all.unavailable.push(moved.to_owned());
            }
            if all.unavailable.is_empty() || Instant::now() >= deadline {
                all.unavailable.sort();
                all.unavailable.dedup();
                return Ok(all);
            }
            sleep(PAUSE).await;
        }
    }

    async fn confirm_coordinators(
        self,
        confirmation: MetadataFreshnessCheckMethod,
    ) -> Result<(), MetadataReadBarrierTimeout> {
        if confirmation.needs_controller(&self.0.images) {
            self.0.controller.current_image().await?;
        }
        Ok(())
    }

    async fn list_transactions_of(
        self,
        id: BrokerId,
        request: ListTransactionsRequest,
        confirmation: MetadataFreshnessCheckMethod,
    ) -> ServiceResult<ListTransactionsResponse> {
        if id == self.0.config.node_id {
            return Ok(self.list_transactions_here(filter(&request)?, confirmation).await);
        }
        let mut peer = self.0.peers.admin(id, REQUEST_TIMEOUT).await?;
        let reply = peer.list_transactions(confirmation.pass_on(request)).await?;
        Ok(reply.into_inner())
    }

    async fn list_transactions_here(
        self,
        filter: ListFilter,
        confirmation: MetadataFreshnessCheckMethod,
    ) -> ListTransactionsResponse {
        let me = self.0.config.node_id;
        // An unlisted transaction counts as hanging, so this broker must know every shard that is assigned to it.
        let lag = self.confirm_coordinators(confirmation).await.err();
        match self.0.transactions.list(filter).await {
            Ok(listed) => ListTransactionsResponse {
                transactions: listed
                    .into_iter()
                    .map(|listed| TransactionSummary {
                        transactional_id: listed.transactional_id.to_string(),
                        coordinator: me.get(),
                        producer_id: listed.producer_id.get(),
                        state: listed.status.name().to_owned(),
                        open_ms: listed.open.as_ref().map(|(age_ms, _)| *age_ms),
                        partitions: listed
                            .open
                            .map_or_default(|(_, partitions)| partitions_to_wire(&partitions)),
                    })
                    .collect(),
                unavailable: lag.iter().map(|error| format!("broker {me}: {error}")).collect(),
            },
            Err(error) => ListTransactionsResponse {
                unavailable: vec![format!("broker {me}: {error}")],
                ..ListTransactionsResponse::default()
            },
        }
    }
}

/// Merges responses, sorted and deduplicated by id. An id appears twice if its coordinator moved between two responses.
fn merged(responses: Vec<ListTransactionsResponse>) -> ListTransactionsResponse {
    let mut transactions = BTreeMap::new();
    let mut unavailable = Vec::new();
    for response in responses {
        unavailable.extend(response.unavailable);
        for transaction in response.transactions {
            transactions.insert(transaction.transactional_id.clone(), transaction);
        }
    }
    ListTransactionsResponse {
        transactions: transactions.into_values().collect(),
        unavailable,
    }
}

/// Builds the filter. Unknown states are rejected, because a typo would otherwise return an empty list.
fn filter(request: &ListTransactionsRequest) -> ServiceResult<ListFilter> {
    let status = |name: &String| {
        let known = TransactionStatus::ALL.into_iter();
        let mut fits = known.filter(|status| status.name().eq_ignore_ascii_case(name.trim()));
        fits.next().ok_or_else(|| {
            let known = TransactionStatus::ALL.map(TransactionStatus::name).join(", ");
            ServiceError::InvalidArgument(format!(
                "{name:?} is not a transaction state; expected one of {known}"
            ))
        })
    };
    let statuses: BTreeSet<_> = request.states.iter().map(status).collect::<Result<_, _>>()?;
    Ok(ListFilter {
        statuses: (!statuses.is_empty()).then_some(statuses),
        producer_ids: request.producer_ids.iter().map(|&id| ProducerId(id)).collect(),
        ..ListFilter::default()
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::control_plane::session::SessionTimings;
    use crate::service::topics::catch_up::tests::image;

    #[tokio::test(start_paused = true)]
    async fn a_displayed_list_asks_the_controller_only_if_heartbeats_are_stale() {
        let images = MetadataImageStore::new();
        images.publish(image(1, &[]));
        assert!(
            MetadataFreshnessCheckMethod::Heartbeats.needs_controller(&images),
            "no heartbeat yet"
        );
        images.record_contact(SessionTimings {
            heartbeat: Duration::from_secs(1),
            timeout: Duration::from_secs(60),
        });
        assert!(!MetadataFreshnessCheckMethod::Heartbeats.needs_controller(&images));
        assert!(MetadataFreshnessCheckMethod::Controller.needs_controller(&images));
        images.receive(&image(2, &[(TRANSACTION_STATE, 7)]));
        assert!(
            MetadataFreshnessCheckMethod::Heartbeats.needs_controller(&images),
            "new coordinators"
        );

        for confirmation in [
            MetadataFreshnessCheckMethod::Controller,
            MetadataFreshnessCheckMethod::Heartbeats,
        ] {
            let passed_on = confirmation.pass_on(());
            assert_eq!(
                MetadataFreshnessCheckMethod::of_request(ForwardingPolicy::LocalOnly, passed_on.metadata()),
                confirmation
            );
        }
    }

    #[test]
    fn an_unknown_state_is_rejected() {
        let named = |states: &[&str]| {
            filter(&ListTransactionsRequest {
                states: states.iter().map(|&state| state.to_owned()).collect(),
                ..ListTransactionsRequest::default()
            })
        };
        assert_eq!(named(&[]).expect("none").statuses, None);
        let ongoing = named(&[" ongoing"]).expect("a state").statuses;
        assert_eq!(ongoing, Some(BTreeSet::from([TransactionStatus::Ongoing])));
        let rejected = named(&["going"]).expect_err("a slip");
        assert!(rejected.to_string().contains("PrepareCommit"), "{rejected}");
    }

    #[test]
    fn an_id_reported_by_two_brokers_is_listed_once() {
        let named = |coordinator, ids: &[&str]| ListTransactionsResponse {
            transactions: ids
                .iter()
                .map(|&id| TransactionSummary {
                    transactional_id: id.to_owned(),
                    coordinator,
                    ..TransactionSummary::default()
                })
                .collect(),
            unavailable: Vec::new(),
        };
        let all = merged(vec![named(1, &["b", "a"]), named(2, &["b"])]);
        let listed = all.transactions.iter();
        let listed: Vec<_> = listed
            .map(|listed| (listed.transactional_id.as_str(), listed.coordinator))
            .collect();
        assert_eq!(listed, [("a", 1), ("b", 2)]);
    }
}
