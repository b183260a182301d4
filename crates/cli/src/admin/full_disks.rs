//! Explains produce failures that are caused by full disks on a topic's leaders.

use protocol::grpc::v1::{DescribeBrokerRequest, DescribeTopicsRequest};

use super::{ConnectionArgs, response_of};

/// One message for each full disk on the leader of the partition, or of any partition of the topic.
pub(crate) fn full_disks_of_leaders(
    target: &ConnectionArgs,
    topic: &str,
    partition: Option<i32>,
) -> anyhow::Result<Vec<String>> {
    target.run(async |mut client| {
        let names = vec![topic.to_owned()];
        let described = response_of(client.describe_topics(DescribeTopicsRequest { names }).await)?;
        let partitions = described.topics.into_iter().flat_map(|topic| topic.partitions);
        let mut leaders: Vec<i32> = partitions
            .filter(|found| partition.is_none_or(|wanted| wanted == found.partition))
            .map(|found| found.leader)
            .filter(|leader| *leader >= 0)
            .collect();
        leaders.sort_unstable();
        leaders.dedup();
        let mut full = Vec::new();
        for broker_id in leaders {
            let request = DescribeBrokerRequest {
                broker_id,
                ..DescribeBrokerRequest::default()
            };
            let directories = response_of(client.describe_broker(request).await)?.log_directories;
            let lacking = directories
                .into_iter()
                .filter(|directory| !directory.full.is_empty());
            full.extend(lacking.map(|directory| format!("broker {broker_id}: {}", directory.full)));
        }
        Ok(full)
    })
}
