//! A group's current lag and its history over the last hour, as measured by its coordinator.

use protocol::ErrorCode;
use protocol::grpc::v1::{DescribeGroupLagRequest, DescribeGroupLagResponse, LagSample, LagTrend};
use security::acl::Operation;
use tonic::{Code, Response, Status};

use super::administration::{GroupAdminCall, GroupAdminCallIdempotency, GroupAdminResponse as _};
use super::group_error;
use crate::peers::admin::PeerAdminClient;
use crate::relay::kafka_error;
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy};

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
        let group = self.group();
        let history = &service.broker(AuthorizationGrant::FREE).lag_history;
        if let Some(known) = history.of(group) {
            return known;
        }
        // The group is either newer than the last measurement or does not exist.
        match service.describe_by_protocol(group).await {
            Ok(_) => DescribeGroupLagResponse {
                group_id: group.to_owned(),
                ..DescribeGroupLagResponse::default()
            },
            Err(code) => DescribeGroupLagResponse::failed(group_error(code, group)),
        }
    }

    async fn call_remote(
        &self,
        mut coordinator: PeerAdminClient,
    ) -> Result<DescribeGroupLagResponse, Status> {
        match coordinator.describe_group_lag(self.0.clone()).await {
            // Returning this status would cause pointless retries.
            Err(status) if status.code() == Code::Unimplemented => {
                let why = "the group's coordinator runs an older release without lag history; upgrade it";
                let error = kafka_error(ErrorCode::UnsupportedVersion, why);
                Ok(DescribeGroupLagResponse::failed(error))
            }
            reply => reply.map(Response::into_inner),
        }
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
        // The coordinator's response is unfiltered.
        let view = self.view();
        hide_topics(&mut described, |topic| {
            view.may_with_topic(topic, Operation::Describe)
        });
        described
    }
}

/// Removes the partitions of topics that are not `visible`. The lag history and trend include those partitions, so they
/// are replaced by a single sample of the visible partitions.
fn hide_topics(lag: &mut DescribeGroupLagResponse, visible: impl Fn(&str) -> bool) {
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
    }
}
