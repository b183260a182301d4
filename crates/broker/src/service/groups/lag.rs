//! A group's current lag and its history over the last hour, as measured by its coordinator.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use coordinator::group::GroupPositions;
use futures::future::join_all;
use metadata::configs::PausedTopics;
use protocol::grpc::v1::{
    DescribeGroupLagRequest, DescribeGroupLagResponse, GroupLagSummary, LagDiagnosis, LagSample, LagTrend,
    ListGroupLagRequest, ListGroupLagResponse,
};
use security::acl::Operation;
use tokio::time::Instant;
use tonic::{Response, Status};

use super::administration::{GroupAdminCall, GroupAdminCallIdempotency, GroupAdminResponse as _};
use super::group_error;
use super::headline::{explain_intended_lag, headline};
use crate::clients::caller::CallerIdentity;
use crate::monitoring::group_lag::{PartialDiagnosis, diagnose};
use crate::peers::admin::PeerAdminClient;
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy, LeaderOffsetLookup, fan_out};

/// The most groups in a list of lags.
const MAX_LISTED_GROUPS: usize = 2000;
/// The timeout for another broker's list.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an offset query is retried. The lag monitor drops a whole round of queries after two seconds, so one partition
/// without a leader must fail sooner.
const QUERY_TIMEOUT: Duration = Duration::from_millis(1500);

struct DescribeLagCall(DescribeGroupLagRequest);

impl GroupAdminCall for DescribeLagCall {
    type Response = DescribeGroupLagResponse;

    fn group(&self) -> &str {
        &self.0.group_id
    }

    fn required_permission(&self) -> Operation {
        Operation::Describe
    }

    fn effect(&self) -> GroupAdminCallIdempotency {
        GroupAdminCallIdempotency::None
    }

    async fn call_local(&self, service: &CallerScopedBrokerService) -> DescribeGroupLagResponse {
        let group = std::slice::from_ref(&self.0.group_id);
        service.describe_lags_here(group, self.0.refresh).await.remove(0)
    }

    async fn call_remote(
        &self,
        mut coordinator: PeerAdminClient,
    ) -> Result<DescribeGroupLagResponse, Status> {
        coordinator
            .describe_group_lag(self.0.clone())
            .await
            .map(Response::into_inner)
    }
}

impl CallerScopedBrokerService {
    /// Describes a group's lag.
    pub async fn describe_group_lag(
        &self,
        request: DescribeGroupLagRequest,
        forwarding: ForwardingPolicy,
    ) -> DescribeGroupLagResponse {
        let mut described = self.administer(DescribeLagCall(request), forwarding).await;
        self.hide_lag_from_caller(&mut described);
        described
    }

    /// Removes what the caller may not see from a coordinator's response, and adds the pause and the headline.
    pub(super) fn hide_lag_from_caller(&self, lag: &mut DescribeGroupLagResponse) {
        let view = self.view();
        let visible = |topic: &str| view.may_with_topic(topic, Operation::Describe);
        // A forwarding broker does the rest, because only it knows the client.
        if lag.error.is_some() || matches!(self.caller().connection.identity, CallerIdentity::Broker(_)) {
            return;
        }
        let is_complete = lag.partitions.iter().all(|partition| visible(&partition.topic));
        hide_topics(lag, visible);
        let pause = PausedTopics::of(&self.image(), &lag.group_id);
        lag.diagnosis = explain_intended_lag(lag.diagnosis.take(), &lag.group_id, pause.as_ref(), visible);
        let latest = lag
            .samples
            .last()
            .filter(|_| is_complete && !lag.partitions.is_empty());
        lag.headline = Some(headline(
            lag.diagnosis.as_ref(),
            latest.map(|latest| latest.seconds),
        ));
    }

    /// Describes the lag of groups that this broker coordinates, in order. The caller must be authorized for them.
    pub(super) async fn describe_lags_here(
        &self,
        groups: &[String],
        refresh: bool,
    ) -> Vec<DescribeGroupLagResponse> {
        let broker = self.broker(AuthorizationGrant::FREE);
        if refresh {
            broker.lag_history.refresh().await;
        }
        let find_offsets = |queries| {
            LeaderOffsetLookup(broker).find_offsets_within(queries, ForwardingPolicy::Cluster, QUERY_TIMEOUT)
        };
        let measured = broker.lag_history.describe(groups.to_vec(), find_offsets).await;
        let each = groups.iter().zip(measured).map(async |(group, measured)| {
            if let Some((mut known, partial)) = measured {
                known.diagnosis = self.diagnose_lag(group, partial).await;
                return known;
            }
            // The group is either newer than the last measurement or does not exist.
            match Box::pin(self.describe_by_protocol(group)).await {
                Ok(_) => DescribeGroupLagResponse {
                    group_id: group.clone(),
                    ..DescribeGroupLagResponse::default()
                },
                Err(code) => DescribeGroupLagResponse::failed(group_error(code, group)),
            }
        });
        join_all(each).await
    }

    /// Lists the latest lag of the groups that the caller may describe together with all their topics.
    pub async fn list_group_lag(&self, forwarding: ForwardingPolicy) -> ListGroupLagResponse {
        let view = self.view();
        let visible = |group: &GroupPositions| {
            view.may_with_group(group.group.as_str(), Operation::Describe)
                && group
                    .topics()
                    .all(|topic| view.may_with_topic(topic, Operation::Describe))
        };
        let history = &self.broker(AuthorizationGrant::FREE).lag_history;
        let (mut listed, mut diagnoses) = (ListGroupLagResponse::default(), HashMap::new());
        // One group beyond the limit shows that the list is incomplete.
        for (summary, partial) in history.summaries(visible, MAX_LISTED_GROUPS + 1).await {
            diagnoses.insert(summary.group_id.clone(), partial);
            listed.groups.push(summary);
        }
        self.select_groups(&mut listed);
        for group in &mut listed.groups {
            if let Some(partial) = diagnoses.remove(&group.group_id) {
                group.diagnosis = self.diagnose_lag(&group.group_id, partial).await;
            }
        }
        let mut others: Vec<_> = self.image().live_brokers().map(|other| other.id).collect();
        others.retain(|id| forwarding == ForwardingPolicy::Cluster && *id != self.broker_id());
        let replies = fan_out(others, Some(Instant::now() + LIST_TIMEOUT), |id| async move {
            let mut peer = self.peer(id, LIST_TIMEOUT).await?;
            Ok(peer.list_group_lag(ListGroupLagRequest {}).await?.into_inner())
        });
        for (id, reply) in replies.await {
            match reply {
                Ok(reply) => {
                    listed.groups.extend(reply.groups);
                    listed.unavailable.extend(reply.unavailable);
                }
                Err(error) => listed.unavailable.push(fan_out::why_unavailable(id, &error)),
            }
        }
        if forwarding == ForwardingPolicy::Cluster {
            self.add_headlines(&mut listed.groups);
        }
        self.select_groups(&mut listed);
        listed
    }

    /// Also adds the paused groups that have no lag to measure.
    fn add_headlines(&self, groups: &mut Vec<GroupLagSummary>) {
        let (view, image) = (self.view(), self.image());
        let paused: BTreeMap<_, _> = PausedTopics::by_group(&image).collect();
        for &id in paused.keys() {
            if !groups.iter().any(|group| group.group_id == id) {
                groups.push(GroupLagSummary {
                    group_id: id.to_owned(),
                    ..GroupLagSummary::default()
                });
            }
        }
        for group in groups {
            let (id, visible) = (group.group_id.as_str(), |topic: &str| {
                view.may_with_topic(topic, Operation::Describe)
            });
            group.diagnosis = explain_intended_lag(group.diagnosis.take(), id, paused.get(id), visible);
            group.headline = Some(headline(group.diagnosis.as_ref(), Some(group.seconds)));
        }
    }

    /// Removes the groups that the caller may not see, sorts the others and limits their number.
    fn select_groups(&self, listed: &mut ListGroupLagResponse) {
        let view = self.view();
        // Two brokers report a group for a moment after its coordinator has moved.
        let mut seen = BTreeSet::new();
        listed.groups.retain(|group| {
            view.may_with_group(&group.group_id, Operation::Describe)
                && group
                    .topics
                    .iter()
                    .all(|topic| view.may_with_topic(topic, Operation::Describe))
                && seen.insert(group.group_id.clone())
        });
        // A dead-letter topic is not among its group's topics.
        for group in &mut listed.groups {
            group
                .unprocessed
                .retain(|records| view.may_with_topic(&records.topic, Operation::Describe));
        }
        let is_empty = |group: &GroupLagSummary| group.members == 0;
        listed.groups.sort_by(|a, b| {
            is_empty(a)
                .cmp(&is_empty(b))
                .then(a.unprocessed.is_empty().cmp(&b.unprocessed.is_empty()))
                .then(b.seconds.total_cmp(&a.seconds))
                .then_with(|| a.group_id.cmp(&b.group_id))
        });
        if listed.groups.len() > MAX_LISTED_GROUPS {
            listed.groups.truncate(MAX_LISTED_GROUPS);
            let me = self.broker_id();
            listed.unavailable.push(format!(
                "broker {me}: it lists at most {MAX_LISTED_GROUPS} groups"
            ));
            listed.unavailable.dedup();
        }
    }

    /// The likely cause of the lag of a group that this broker coordinates.
    async fn diagnose_lag(&self, group: &str, partial: PartialDiagnosis) -> Option<LagDiagnosis> {
        match partial {
            PartialDiagnosis::Complete(diagnosis) => diagnosis,
            PartialDiagnosis::NeedsMembers(evidence) => {
                diagnose(&evidence, &Box::pin(self.describe_by_protocol(group)).await.ok()?)
            }
        }
    }
}

/// Removes the partitions of topics that are not `visible`. The history, trend and diagnosis include those partitions,
/// so they are replaced by a single sample of the visible partitions.
fn hide_topics(lag: &mut DescribeGroupLagResponse, visible: impl Fn(&str) -> bool) {
    lag.unprocessed.retain(|records| visible(&records.topic));
    let all = lag.partitions.len();
    lag.partitions.retain(|partition| visible(&partition.topic));
    if lag.partitions.len() == all {
        return;
    }
    let records = lag.partitions.iter().map(|partition| partition.records).sum();
    let newest = lag.samples.last().map(|newest| LagSample {
        timestamp_ms: newest.timestamp_ms,
        records,
        seconds: lag
            .partitions
            .iter()
            .map(|partition| partition.seconds)
            .fold(0.0, f64::max),
        caught_up: records == 0,
    });
    lag.samples = newest.into_iter().collect();
    lag.set_trend(LagTrend::TrendUnknown);
    lag.diagnosis = None;
    lag.usual_wait_seconds = 0.0;
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::PartitionLag;

    use super::*;

    #[test]
    fn totals_reveal_nothing_about_hidden_topics() {
        let partition = |topic: &str, records| PartitionLag {
            topic: topic.to_owned(),
            records,
            ..PartitionLag::default()
        };
        let sample = LagSample {
            records: 1003,
            ..LagSample::default()
        };
        let whole = DescribeGroupLagResponse {
            trend: LagTrend::Stuck.into(),
            samples: vec![sample; 2],
            diagnosis: Some(LagDiagnosis::default()),
            partitions: vec![partition("open", 3), partition("secret", 1000)],
            ..DescribeGroupLagResponse::default()
        };
        let mut lag = whole.clone();
        hide_topics(&mut lag, |_| true);
        assert_eq!(lag, whole);
        hide_topics(&mut lag, |topic| topic == "open");
        assert_eq!(lag.partitions, [partition("open", 3)]);
        assert_eq!(lag.samples, [LagSample { records: 3, ..sample }]);
        assert_eq!(lag.trend(), LagTrend::TrendUnknown);
        assert_eq!(lag.diagnosis, None);
    }
}
