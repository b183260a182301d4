//! Group administration over gRPC while brokers are down. Every broker still describes and lists groups, and a
//! non-idempotent call is applied at most once.

use std::time::Duration;

use protocol::ErrorCode;
use protocol::grpc::v1::reset_group_offsets_request::To;
use protocol::grpc::v1::{
    CommitRequest, CommitResponse, DescribeGroupRequest, DescribeGroupResponse, EarliestOffset, KafkaError,
    ListGroupsRequest, OffsetToCommit, ResetGroupOffsetsRequest, ResetGroupOffsetsResponse,
};
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, TIMEOUT, run, to, value};

const PAUSE: Duration = Duration::from_millis(50);

fn code(error: Option<&KafkaError>) -> ErrorCode {
    let code = error.map_or(0, |error| error.code);
    ErrorCode::from_code(code as i16).unwrap()
}

/// Commits these offsets for the topic's partitions, starting at partition 0.
async fn commit(cluster: &Cluster, group: &str, topic: &str, offsets: &[i64]) {
    let offsets = (0..).zip(offsets).map(|(partition, &offset)| OffsetToCommit {
        topic: topic.to_owned(),
        partition,
        offset,
        ..OffsetToCommit::default()
    });
    let request = CommitRequest {
        group_id: group.to_owned(),
        expected_metadata: None,
        offsets: offsets.collect(),
    };
    // The first call creates `__consumer_offsets` with the replication factor of the broker that receives it, which is
    // 1 for broker 1 (`ottla dev`). On a slow disk that can exceed the commit timeout, so the commit is retried.
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let response = cluster.records(3).commit(request.clone()).await;
        let committed =
            |response: &CommitResponse| response.offsets.iter().all(|offset| offset.error.is_none());
        if response
            .as_ref()
            .is_ok_and(|response| committed(response.get_ref()))
        {
            return;
        }
        assert!(Instant::now() < deadline, "{response:?}");
        sleep(PAUSE).await;
    }
}

async fn describe(cluster: &Cluster, broker: usize, group: &str) -> DescribeGroupResponse {
    let request = DescribeGroupRequest {
        group_id: group.to_owned(),
    };
    let response = cluster.admin(broker).describe_group(request).await;
    response.unwrap().into_inner()
}

async fn reset(cluster: &Cluster, broker: usize, group: &str, to: To) -> ResetGroupOffsetsResponse {
    let request = ResetGroupOffsetsRequest {
        group_id: group.to_owned(),
        topics: Vec::new(),
        to: Some(to),
        execute: true,
        ..ResetGroupOffsetsRequest::default()
    };
    let response = cluster.admin(broker).reset_group_offsets(request).await;
    response.unwrap().into_inner()
}

/// Creates one group coordinated by each of brokers 1, 2 and 3, with these committed offsets.
async fn one_group_each(cluster: &Cluster, topic: &str, offsets: &[i64]) -> [String; 3] {
    let mut found = [const { None }; 3];
    for number in 0.. {
        let group = format!("group-{number}");
        commit(cluster, &group, topic, offsets).await;
        let described = describe(cluster, 1, &group).await;
        assert_eq!(code(described.error.as_ref()), ErrorCode::None, "{described:?}");
        found[described.coordinator as usize - 1] = Some(group);
        if found.iter().all(Option::is_some) {
            break;
        }
    }
    found.map(|group| group.expect("the loop ended"))
}

async fn write(cluster: &Cluster, topic: &str, partition: i32, records: usize) {
    let record = |_| protocol::grpc::v1::NewRecord {
        partition: Some(partition),
        ..value("v")
    };
    let request = to(topic, (0..records).map(record).collect());
    let response = cluster.records(1).produce(request).await.unwrap().into_inner();
    assert_eq!(response.failed, 0);
}

#[test]
fn a_leaderless_partition_does_not_hide_other_groups_or_offsets() {
    let mut cluster = Cluster::start();
    run(async {
        cluster.topic("half", &[&[1], &[2]], &[]).await;
        for partition in [0, 1] {
            write(&cluster, "half", partition, 10).await;
        }
        let groups = one_group_each(&cluster, "half", &[4, 6]).await;
        cluster.kill(2);

        // Broker 2's groups have moved to another coordinator, and none is missing.
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let listed = cluster.admin(1).list_groups(ListGroupsRequest::default()).await;
            let listed = listed.unwrap().into_inner();
            let all_there = groups
                .iter()
                .all(|group| listed.groups.iter().any(|found| found.group_id == *group));
            if listed.unavailable.is_empty() && listed.groups.iter().all(|group| group.coordinator != 2) {
                assert!(all_there, "{listed:?}");
                break;
            }
            assert!(Instant::now() < deadline, "{listed:?}");
            sleep(PAUSE).await;
        }

        // Each remaining broker describes the other's group as it does its own.
        let told = async |broker, group| {
            // On a busy machine, the offset lookup at a live leader can time out too, so retry.
            let deadline = Instant::now() + TIMEOUT;
            loop {
                let described = describe(&cluster, broker, group).await;
                let told: Vec<_> = described
                    .offsets
                    .iter()
                    .map(|offset| (offset.committed_offset, offset.end_offset, offset.lag))
                    .collect();
                if told == [(Some(4), Some(10), Some(6)), (Some(6), None, None)] {
                    break;
                }
                assert!(Instant::now() < deadline, "{group} at {broker}: {described:?}");
            }

            let response = loop {
                let response = reset(&cluster, broker, group, To::Earliest(EarliestOffset {})).await;
                let known = response.offsets.iter().any(|offset| offset.after.is_some());
                if known || Instant::now() >= deadline {
                    break response;
                }
            };
            let told: Vec<_> = response
                .offsets
                .iter()
                .map(|offset| (offset.before, offset.after, code(offset.error.as_ref())))
                .collect();
            let expected = [
                (Some(4), Some(0), ErrorCode::None),
                (Some(6), None, ErrorCode::LeaderNotAvailable),
            ];
            assert_eq!(told, expected, "{group} at {broker}: {response:?}");
        };
        tokio::join!(told(3, &groups[0]), told(1, &groups[2]), told(3, &groups[1]));
    });
}

#[test]
fn a_shift_is_not_applied_twice_if_the_coordinator_hangs() {
    const BEFORE: i64 = 50;
    const SHIFT: i64 = 10;
    let cluster = Cluster::start();
    run(async {
        cluster.topic("shifted", &[&[1, 3]], &[]).await;
        write(&cluster, "shifted", 0, 100).await;
        let [_, group, _] = one_group_each(&cluster, "shifted", &[BEFORE]).await;
        cluster.signal(2, "STOP");
        let response = reset(&cluster, 1, &group, To::ShiftBy(-SHIFT)).await;
        cluster.signal(2, "CONT");
        match code(response.error.as_ref()) {
            // The group moved to another coordinator before the request was sent.
            ErrorCode::None => assert_eq!(response.offsets[0].after, Some(BEFORE - SHIFT), "{response:?}"),
            ErrorCode::RequestTimedOut => {
                let output = response.error.unwrap_or_default().message;
                assert!(output.contains("may have been applied"), "{output}");
            }
            other => panic!("{other:?}: {response:?}"),
        }

        // Every broker shows that the offset was not shifted twice.
        let deadline = Instant::now() + TIMEOUT;
        for broker in [1, 2, 3] {
            let described = loop {
                let described = describe(&cluster, broker, &group).await;
                if described.error.is_none() {
                    break described;
                }
                assert!(Instant::now() < deadline, "{described:?}");
                sleep(PAUSE).await;
            };
            let committed = described.offsets[0].committed_offset;
            assert!(
                [Some(BEFORE), Some(BEFORE - SHIFT)].contains(&committed),
                "{committed:?} at {broker}"
            );
        }
        // An idempotent reset is retried and succeeds.
        let response = loop {
            let response = reset(&cluster, 3, &group, To::Offset(7)).await;
            if response.error.is_none() {
                break response;
            }
            assert!(Instant::now() < deadline, "{response:?}");
            sleep(PAUSE).await;
        };
        assert_eq!(response.offsets[0].after, Some(7), "{response:?}");
    });
}
