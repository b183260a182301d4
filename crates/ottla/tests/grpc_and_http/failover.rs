//! A leader is killed or hangs while records are produced and fetched. No record is lost, duplicated or reordered. Also
//! tests the error that a stream gets when its own broker stops.

use protocol::grpc::v1::{FetchRequest, FetchResponse, ProduceRequest};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use super::cluster::{Cluster, from_earliest, next, read_out, run, to, value};

const RECORDS: usize = 3000;
const PER_MESSAGE: usize = 10;
/// The number of records delivered before the leader is lost. As many more may be in flight.
const LOST_AFTER: usize = 500;
const ON_THEIR_WAY: usize = 200;

fn message(topic: &str, number: usize) -> ProduceRequest {
    let first = number * PER_MESSAGE;
    let records = (first..first + PER_MESSAGE).map(|n| value(&n.to_string()));
    to(topic, records.collect())
}

/// Checks that a stream's message continues where the previous one ended.
fn check(at: &mut usize, message: &FetchResponse) {
    for record in &message.records {
        assert_eq!(record.offset, *at as i64, "no offset twice, none left out");
        assert_eq!(record.value.as_deref(), Some(at.to_string().as_bytes()));
        *at += 1;
    }
    assert_eq!(message.next_offset, *at as i64);
}

/// Produces and fetches through brokers 1 and 3 while the leader, broker 2, is lost.
async fn lose_the_leader(cluster: &mut Cluster, lose: impl FnOnce(&mut Cluster)) {
    cluster
        .topic("outlives", &[&[2, 3, 1]], &[("min.insync.replicas", "2")])
        .await;
    let follow = || from_earliest("outlives");
    let mut at_first = cluster.records(1).fetch(follow()).await.unwrap().into_inner();
    let mut at_third = cluster.records(3).fetch(follow()).await.unwrap().into_inner();

    let (sender, messages) = mpsc::channel(4);
    let mut client = cluster.records(1);
    let written = tokio::spawn(async move { client.produce_many(ReceiverStream::new(messages)).await });
    let (seen, mut read) = watch::channel(0);
    let sending = tokio::spawn(async move {
        for number in 0..RECORDS / PER_MESSAGE {
            let due = |read: &usize| number * PER_MESSAGE < read + ON_THEIR_WAY;
            // The reader or the produce stream has ended, and will report the reason.
            if read.wait_for(due).await.is_err() || sender.send(message("outlives", number)).await.is_err() {
                return;
            }
        }
    });

    let mut lose = Some(lose);
    let mut at = 0;
    while at < RECORDS {
        let message = next(&mut at_first).await.unwrap().expect("the stream goes on");
        check(&mut at, &message);
        seen.send_replace(at);
        if at >= LOST_AFTER
            && let Some(lose) = lose.take()
        {
            lose(cluster);
        }
    }
    let mut at = 0;
    while at < RECORDS {
        let message = next(&mut at_third).await.unwrap().expect("the stream goes on");
        check(&mut at, &message);
    }
    sending.await.unwrap();
    let summary = written.await.unwrap().unwrap().into_inner();
    assert_eq!(summary.records, RECORDS as u64);
    let partition = &summary.partitions[0];
    assert_eq!(
        (partition.first_offset, partition.last_offset),
        (0, RECORDS as i64 - 1)
    );

    // The log has each record exactly once.
    let request = FetchRequest {
        stop_at_end: true,
        ..follow()
    };
    let stream = cluster.records(1).fetch(request).await.unwrap().into_inner();
    assert_eq!(read_out(stream).await[&0].len(), RECORDS);

    // Unary calls also find the new leader, through both remaining brokers.
    for broker in [1, 3] {
        let request = to("outlives", vec![value("afterwards")]);
        let response = cluster
            .records(broker)
            .produce(request)
            .await
            .unwrap()
            .into_inner();
        assert_eq!(response.failed, 0);
    }
}

#[test]
fn streams_survive_a_leader_crash() {
    let mut cluster = Cluster::start();
    run(async {
        lose_the_leader(&mut cluster, |cluster| cluster.kill(2)).await;
    });
}

#[test]
fn streams_survive_a_hung_leader_and_end_with_their_own_broker() {
    let mut cluster = Cluster::start();
    run(async {
        lose_the_leader(&mut cluster, |cluster| cluster.signal(2, "STOP")).await;
        let latest = FetchRequest {
            start: None,
            ..from_earliest("outlives")
        };
        let mut stream = cluster.records(3).fetch(latest).await.unwrap().into_inner();
        cluster.signal(3, "TERM");
        let ended = next(&mut stream).await.expect_err("broker 3 is going");
        assert_eq!(ended.code(), Code::Unavailable, "{ended:?}");
    });
}
