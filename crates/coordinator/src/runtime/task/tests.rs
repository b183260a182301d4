//! Tests that other work makes progress while jobs that were dequeued together take several rounds.

use std::sync::atomic::AtomicUsize;

use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::protocol::StrBytes;

use super::super::clock::tests::UnknownWallClock;
use super::super::loader::tests::sole_leader;
use super::*;
use crate::group::{AuthorizedTopicsFilter, GroupReply, GroupRequest, GroupShard, RequestingClientInfo};
use crate::group_runtime::{GroupConfigAndTopicMetadata, GroupRequestWithCaller};

const DEADLINE: Duration = Duration::from_secs(30);

/// Creates a task with jobs already queued, so that it dequeues them all at once.
pub(super) fn with_jobs(
    partition: &Arc<Partition>,
    jobs: Vec<ShardJob<GroupShard>>,
) -> (ShardTask<GroupShard>, mpsc::Sender<ShardJob<GroupShard>>) {
    let (queue, receiver) = mpsc::channel(QUEUE);
    for job in jobs {
        assert!(queue.try_send(job).is_ok());
    }
    let (_, context) = watch::channel(GroupConfigAndTopicMetadata::default());
    let task = ShardTask {
        partition: Arc::clone(partition),
        epoch: LeaderEpoch(0),
        queue: receiver,
        serving: Arc::default(),
        deleted_topics: Vec::new(),
        bulk_turn: Arc::default(),
        writes: AppendFailureBackoff::default(),
        context,
        wall_clock: Arc::new(UnknownWallClock),
        commands: Arc::new(|_, command| match command {}),
        commit_timeout: DEADLINE,
        stop: CancellationToken::new(),
    };
    (task, queue)
}

fn look(look: impl FnOnce() + Send + 'static) -> ShardJob<GroupShard> {
    ShardJob::Inspect(Box::new(move |_| look()))
}

/// Blocks the worker thread until the current round exceeds its time limit.
fn use_up_the_round() {
    let began = Instant::now();
    while began.elapsed() <= ROUND_TIME {
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn commit() -> (
    ShardJob<GroupShard>,
    oneshot::Receiver<Result<GroupReply, ErrorCode>>,
) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(7);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(StrBytes::from_static_str("orders").into())
        .with_partitions(vec![partition]);
    let body = OffsetCommitRequest::default()
        .with_group_id(StrBytes::from_static_str("g").into())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let (reply, response) = oneshot::channel();
    let caller = RequestingClientInfo {
        client_id: StrBytes::new(),
        client_host: StrBytes::new(),
        api_version: 8,
        topics: AuthorizedTopicsFilter::All,
    };
    let request = Box::new(GroupRequestWithCaller {
        caller,
        request: GroupRequest::CommitOffsets(body),
    });
    let job = ShardJob::Request { request, reply };
    (job, response)
}

/// Runs a task until its last job reports the outcome.
async fn outcome_of<T>(task: ShardTask<GroupShard>, outcome: oneshot::Receiver<T>) -> T {
    let stop = task.stop.clone();
    let running = tokio::spawn(task.run());
    let outcome = timeout(DEADLINE, outcome).await;
    stop.cancel();
    running.await.expect("ends");
    outcome.expect("in time").expect("told")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_responses_are_sent_between_request_batches() {
    let (broker, partition) = sole_leader(0).await;
    let (commit, mut response) = commit();
    let (notify, told) = oneshot::channel();
    let log = Arc::clone(&partition);
    let jobs = vec![
        commit,
        look(use_up_the_round),
        // This job is alone in the next round, and blocks until the previous round's record is committed.
        look(move || {
            tokio::task::block_in_place(|| {
                let began = Instant::now();
                while log.offsets().high_watermark < Offset(1) && began.elapsed() < DEADLINE {
                    std::thread::sleep(Duration::from_millis(1));
                }
            });
            use_up_the_round();
        }),
        look(move || {
            let _ = notify.send(response.try_recv());
        }),
    ];
    let (task, _queue) = with_jobs(&partition, jobs);
    let response = outcome_of(task, told).await;
    assert!(
        matches!(response, Ok(Ok(GroupReply::CommitOffsets(_)))),
        "{response:?}"
    );
    broker.stop().await;
}

#[tokio::test]
async fn read_only_request_batches_yield_to_other_tasks() {
    const ROUNDS: usize = 5;
    let (broker, partition) = sole_leader(0).await;
    let (notify, told) = oneshot::channel();
    let ran = Arc::new(AtomicUsize::new(0));
    let mut jobs: Vec<ShardJob<GroupShard>> = (0..ROUNDS)
        .map(|_| {
            let ran = Arc::clone(&ran);
            look(move || {
                tokio::spawn(async move { ran.fetch_add(1, Ordering::Relaxed) });
                use_up_the_round();
            })
        })
        .collect();
    jobs.push(look(move || {
        let _ = notify.send(ran.load(Ordering::Relaxed));
    }));
    let (task, _queue) = with_jobs(&partition, jobs);
    assert_eq!(outcome_of(task, told).await, ROUNDS);
    broker.stop().await;
}
