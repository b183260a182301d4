//! Describing many groups in one call.

use protocol::grpc::v1::{CommitRequest, DescribeGroupRequest, DescribeManyGroupsRequest, OffsetToCommit};
use tonic::Code;

use super::cluster::{Cluster, run, to, value};

#[test]
fn many_groups_are_described_like_each_one_alone() {
    let cluster = Cluster::shared();
    run(async {
        cluster.topic("read-by-many", &[&[2, 3]], &[]).await;
        let records = to("read-by-many", vec![value("v"); 20]);
        cluster.records(1).produce(records).await.unwrap();
        let mut group_ids: Vec<_> = (0..20).map(|number| format!("one-of-many-{number}")).collect();
        for (group_id, offset) in group_ids.iter().zip(0..) {
            let request = CommitRequest {
                group_id: group_id.clone(),
                expected_metadata: None,
                offsets: vec![OffsetToCommit {
                    topic: "read-by-many".to_owned(),
                    offset,
                    ..OffsetToCommit::default()
                }],
            };
            cluster.records(1).commit(request).await.unwrap();
        }
        group_ids.push("none-of-many".to_owned());
        let request = DescribeManyGroupsRequest {
            group_ids: group_ids.clone(),
            include_lag: true,
            refresh: true,
            refresh_all_coordinators: false,
        };
        let described = cluster
            .admin(1)
            .describe_many_groups(request)
            .await
            .unwrap()
            .into_inner()
            .groups;
        assert_eq!(described.len(), 21);
        for ((group_id, described), number) in group_ids.into_iter().zip(described).zip(0..) {
            let alone = cluster
                .admin(3)
                .describe_group(DescribeGroupRequest { group_id })
                .await;
            let group = described.group.unwrap();
            assert_eq!(group, alone.unwrap().into_inner());
            let lag = group.offsets.first().and_then(|offset| offset.lag);
            assert_eq!(lag, (number < 20).then_some(20 - number));
            assert_eq!(described.lag.map(|lag| lag.group_id), lag.map(|_| group.group_id));
        }
        for group_ids in [
            vec!["twice".to_owned(); 2],
            (0..1001).map(|number| format!("g{number}")).collect(),
        ] {
            let request = DescribeManyGroupsRequest {
                group_ids,
                ..DescribeManyGroupsRequest::default()
            };
            let refused = cluster.admin(1).describe_many_groups(request).await.unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument);
        }
    });
}
