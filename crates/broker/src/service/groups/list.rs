//! Lists the cluster's groups by querying every broker.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::ListGroupsRequest as KafkaListGroups;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;
use metadata::ClusterImage;
use protocol::grpc::v1::{GroupSummary, ListGroupsRequest, ListGroupsResponse};
use protocol::{Backoff, BrokerId, CONSUMER_OFFSETS, LeaderEpoch, PartitionIndex};
use security::acl::Operation;
use tokio::time::Instant;

use super::PAUSE;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy, ServiceError, ServiceResult, fan_out};
use coordinator::group::{GROUP_STATES, GroupKind};

/// How long ListGroups retries brokers that are unreachable or still loading their groups.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for one request to a broker.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum retry delay. The delay doubles after each attempt.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// The `__consumer_offsets` partitions that a broker leads, with their leader epochs.
type LocallyLedOffsetsTopicPartitions = Vec<(PartitionIndex, LeaderEpoch)>;

/// The responses received so far.
#[derive(Default)]
struct ListGroupsResponses {
    /// Each broker's list of groups, with the `__consumer_offsets` partitions that it led when it was queried.
    by_broker: BTreeMap<BrokerId, (LocallyLedOffsetsTopicPartitions, ListGroupsResponse)>,
}

impl ListGroupsResponses {
    /// Returns the `live` brokers that must be queried again, because they have not listed the groups of all
    /// `__consumer_offsets` partitions that they now lead. Drops the responses of brokers that are down, because their
    /// groups move to other brokers.
    fn missing(
        &mut self,
        live: BTreeMap<BrokerId, LocallyLedOffsetsTopicPartitions>,
    ) -> Vec<(BrokerId, LocallyLedOffsetsTopicPartitions)> {
        self.by_broker.retain(|id, (led, response)| {
            live.get(id).is_some_and(|now| now == led) && response.unavailable.is_empty()
        });
        let requested = live.into_iter();
        requested
            .filter(|(id, _)| !self.by_broker.contains_key(id))
            .collect()
    }

    fn insert(&mut self, id: BrokerId, led: LocallyLedOffsetsTopicPartitions, response: ListGroupsResponse) {
        self.by_broker.insert(id, (led, response));
    }

    /// The reasons why the list is incomplete.
    fn unavailable(&self) -> impl Iterator<Item = &String> {
        self.by_broker
            .values()
            .flat_map(|(_, response)| &response.unavailable)
    }

    fn into_response(self, without_coordinator: Option<String>) -> ListGroupsResponse {
        let mut all = ListGroupsResponse::default();
        for (_, some) in self.by_broker.into_values() {
            all.groups.extend(some.groups);
            all.unavailable.extend(some.unavailable);
        }
        all.unavailable.extend(without_coordinator);
        all.groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
        all
    }
}

impl CallerScopedBrokerService {
    /// Lists the groups that match the filters. Fails if a filter names an unknown state or type.
    pub async fn list_groups(
        &self,
        request: ListGroupsRequest,
        forwarding: ForwardingPolicy,
    ) -> ServiceResult<ListGroupsResponse> {
        check(&request)?;
        if forwarding == ForwardingPolicy::LocalOnly {
            return Ok(self.list_groups_here(request).await);
        }
        let deadline = Instant::now() + TIMEOUT;
        let mut responses = ListGroupsResponses::default();
        let mut backoff = Backoff::new(PAUSE, MAX_BACKOFF);
        loop {
            let image = self.image();
            let missing = responses.missing(led(&image));
            let brokers = missing.iter().map(|&(id, _)| id);
            let replies = fan_out(brokers, None, |id| self.list_groups_of(id, request.clone())).await;
            for ((id, reply), (_, led)) in replies.into_iter().zip(missing) {
                let response = reply.unwrap_or_else(|error| ListGroupsResponse {
                    unavailable: vec![format!("broker {id}: {error}")],
                    ..ListGroupsResponse::default()
                });
                responses.insert(id, led, response);
            }
            let without = without_coordinator(&image);
            let complete = without.is_none() && responses.unavailable().next().is_none();
            if complete || Instant::now() >= deadline {
                let mut listed = responses.into_response(without);
                // The other brokers' responses are unfiltered.
                let view = self.view();
                let all = view.may_with_cluster(Operation::Describe);
                let visible =
                    |group: &GroupSummary| all || view.may_with_group(&group.group_id, Operation::Describe);
                listed.groups.retain(visible);
                return Ok(listed);
            }
            tokio::time::sleep(backoff.advance()).await;
        }
    }

    async fn list_groups_of(
        &self,
        id: BrokerId,
        request: ListGroupsRequest,
    ) -> ServiceResult<ListGroupsResponse> {
        if id == self.broker_id() {
            return Ok(self.list_groups_here(request).await);
        }
        let mut peer = self.peer(id, REQUEST_TIMEOUT).await?;
        Ok(peer.list_groups(request).await?.into_inner())
    }

    async fn list_groups_here(&self, request: ListGroupsRequest) -> ListGroupsResponse {
        let me = self.broker_id();
        let filter = |names: Vec<String>| names.into_iter().map(StrBytes::from_string).collect();
        let list = KafkaListGroups::default()
            .with_states_filter(filter(request.states))
            .with_types_filter(filter(request.types));
        let here = self.groups_here(5, list).await;
        let summary = |group: ListedGroup| GroupSummary {
            group_id: group.group_id.to_string(),
            state: group.group_state.to_string(),
            protocol_type: group.protocol_type.to_string(),
            coordinator: me.get(),
            note: self.group_note(&group.group_id).to_owned(),
            group_type: group.group_type.to_string(),
        };
        let mut unavailable: Vec<String> = here
            .errors
            .iter()
            .map(|error| format!("broker {me}: {error}"))
            .collect();
        unavailable.dedup();
        ListGroupsResponse {
            groups: here.groups.into_iter().map(summary).collect(),
            unavailable,
        }
    }
}

/// The `__consumer_offsets` partitions that each live broker leads.
fn led(image: &ClusterImage) -> BTreeMap<BrokerId, LocallyLedOffsetsTopicPartitions> {
    let mut led: BTreeMap<BrokerId, LocallyLedOffsetsTopicPartitions> = image
        .live_brokers()
        .map(|broker| (broker.id, LocallyLedOffsetsTopicPartitions::new()))
        .collect();
    let topic = image.topic(CONSUMER_OFFSETS).into_iter();
    for (&index, partition) in topic.flat_map(|topic| &topic.partitions) {
        let leads = partition.leader.and_then(|leader| led.get_mut(&leader));
        if let Some(leads) = leads {
            leads.push((index, partition.leader_epoch));
        }
    }
    led
}

/// A message about `__consumer_offsets` partitions that have no leader, if there are any.
fn without_coordinator(image: &ClusterImage) -> Option<String> {
    let partitions = &image.topic(CONSUMER_OFFSETS)?.partitions;
    // A fenced broker does not count as a leader.
    let is_live = |id: BrokerId| image.brokers.get(&id).is_some_and(|broker| !broker.fenced);
    let without = partitions
        .values()
        .filter(|partition| !partition.leader.is_some_and(is_live));
    match without.count() {
        0 => None,
        count => Some(format!(
            "{count} of {} partitions of {CONSUMER_OFFSETS} have no leader, so their groups have no coordinator",
            partitions.len()
        )),
    }
}

/// Rejects unknown states and types, because a typo would otherwise return an empty list.
fn check(request: &ListGroupsRequest) -> ServiceResult<()> {
    check_names("state", &request.states, &GROUP_STATES)?;
    let types = GroupKind::ALL.map(GroupKind::name);
    check_names("type", &request.types, &types)
}

/// Checks that all names are `known`, ignoring case as the filters do.
fn check_names(what: &str, names: &[String], known: &[&str]) -> ServiceResult<()> {
    let is_known = |name: &str| known.iter().any(|known| known.eq_ignore_ascii_case(name.trim()));
    let Some(name) = names.iter().find(|name| !is_known(name)) else {
        return Ok(());
    };
    let known = known.join(", ");
    let text = format!("{name:?} is not a valid group {what}; expected one of {known}");
    Err(ServiceError::InvalidArgument(text))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use metadata::{BrokerRegistration, PartitionRegistration, records};
    use protocol::{BrokerEpoch, DirectoryId, IncarnationId, PartitionEpoch, TopicId, TopicPartition};
    use uuid::Uuid;

    use super::*;

    /// Brokers 1 and 2, and the leaders of the offsets topic's partitions.
    fn image(leaders: &[Option<i32>], fenced: &[i32]) -> ClusterImage {
        let topic = TopicId(Uuid::from_u128(7));
        let name = CONSUMER_OFFSETS.parse().expect("a topic's name");
        let partitions = leaders.iter().zip(0..).map(|(&leader, index)| {
            let partition = PartitionRegistration {
                replicas: vec![BrokerId(1), BrokerId(2)],
                directories: vec![DirectoryId::ZERO; 2],
                isr: vec![BrokerId(1), BrokerId(2)],
                elr: Vec::new(),
                leader: leader.map(BrokerId),
                leader_epoch: LeaderEpoch(1),
                partition_epoch: PartitionEpoch(1),
                adding: Vec::new(),
                removing: Vec::new(),
            };
            records::partition_record(TopicPartition::new(topic, PartitionIndex(index)), &partition)
        });
        let created = std::iter::once(records::topic_record(topic, &name));
        let records: Vec<_> = created.chain(partitions).collect();
        let mut image = ClusterImage::default().speculate(&records).expect("fits");
        for id in [1, 2] {
            let broker = BrokerRegistration {
                id: BrokerId(id),
                epoch: BrokerEpoch(1),
                incarnation: IncarnationId(Uuid::from_u128(1)),
                endpoints: Vec::new(),
                internal_address: "localhost:1".to_owned(),
                rack: None,
                log_dirs: Vec::new(),
                fenced: fenced.contains(&id),
                in_controlled_shutdown: false,
                version: String::new(),
            };
            image.brokers.insert(BrokerId(id), Arc::new(broker));
        }
        image
    }

    #[test]
    fn only_brokers_with_incomplete_responses_are_queried_again() {
        let mut responses = ListGroupsResponses::default();
        let mut ask = |image: &ClusterImage, failing: &[i32]| -> Vec<i32> {
            let missing = responses.missing(led(image));
            let requested = missing.iter().map(|(id, _)| id.get()).collect();
            for (id, led) in missing {
                let mut answer = ListGroupsResponse::default();
                if failing.contains(&id.get()) {
                    answer.unavailable.push("it loads".to_owned());
                }
                responses.insert(id, led, answer);
            }
            requested
        };
        let leaderless = image(&[Some(1), Some(2), None], &[]);
        assert_eq!(ask(&leaderless, &[2]), [1, 2]);
        assert_eq!(ask(&leaderless, &[2]), [2]);
        assert_eq!(ask(&leaderless, &[]), [2]);
        assert!(ask(&leaderless, &[]).is_empty());
        // A broker that takes over groups must be queried again.
        assert_eq!(ask(&image(&[Some(1), Some(2), Some(1)], &[]), &[]), [1]);
        assert_eq!(ask(&image(&[Some(1), Some(1), Some(1)], &[2]), &[1]), [1]);
        let response = responses.into_response(Some("none".to_owned()));
        assert_eq!(response.unavailable, ["it loads", "none"]);
    }

    #[test]
    fn a_fenced_leader_is_not_a_coordinator() {
        assert_eq!(without_coordinator(&image(&[Some(1), Some(2)], &[])), None);
        for image in [image(&[Some(1), None], &[]), image(&[Some(1), Some(2)], &[2])] {
            let told = without_coordinator(&image).expect("one has none");
            assert!(told.starts_with("1 of 2 partitions"), "{told}");
        }
    }

    #[test]
    fn unknown_states_and_types_in_a_filter_are_rejected() {
        let listed = |states: &[&str], types: &[&str]| {
            let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
            let request = ListGroupsRequest {
                states: names(states),
                types: names(types),
            };
            check(&request).map_err(|error| error.to_string())
        };
        assert_eq!(listed(&[], &[]), Ok(()));
        assert_eq!(
            listed(&GROUP_STATES, &["classic", "consumer", "share", "streams"]),
            Ok(())
        );
        assert_eq!(listed(&["stable", " EMPTY "], &["Classic"]), Ok(()));
        let rejected = listed(&["Stable", "stabel"], &[]).expect_err("a slip");
        assert!(
            rejected.contains("\"stabel\" is not a valid group state") && rejected.contains("Stable"),
            "{rejected}"
        );
        let rejected = listed(&[], &["shared"]).expect_err("not here");
        assert!(
            rejected.contains("\"shared\" is not a valid group type")
                && rejected.contains("classic, consumer")
        );
    }
}
