//! Tests that a shard's commands are sent only once the records that they depend on are committed.

use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use protocol::CONSUMER_OFFSETS;

use super::super::clock::tests::UnknownWallClock;
use super::super::loader::tests::support::{Broker, Cluster, ONE, TWO, eventually, replicate};
use super::super::shard::{LogRecord, Now};
use super::*;

/// A shard that produces one record, one immediate command and one command that waits for the commit, per request.
#[derive(Debug)]
struct CommandTestShard;

impl Shard for CommandTestShard {
    const TOPIC: &'static str = CONSUMER_OFFSETS;
    type Request = ();
    type Reply = ();
    type Command = Barrier;
    type Context = ();
    type RecordError = Infallible;

    fn new((): &()) -> Self {
        Self
    }

    fn replay(&mut self, _: LogRecord<'_>) -> Result<(), Infallible> {
        Ok(())
    }

    fn follow(&mut self, (): &()) {}

    fn loaded(&mut self, _: Now) {}

    fn may_write((): &()) -> bool {
        true
    }

    fn handle(&mut self, _: Now, token: ReplyToken, (): ()) -> Outcome<(), Barrier> {
        let record = CoordinatorRecord {
            key: Bytes::from_static(b"key"),
            value: None,
        };
        let commands = [Barrier::Committed, Barrier::Now].map(|after| Command {
            command: after,
            after,
        });
        let answer = Response {
            token,
            reply: (),
            after: Barrier::Now,
        };
        Outcome {
            records: vec![record],
            replies: vec![answer],
            commands: commands.to_vec(),
            ..Outcome::default()
        }
    }

    fn next_deadline(&self) -> Option<u64> {
        None
    }

    fn tick(&mut self, _: Now) -> Outcome<(), Barrier> {
        Outcome::default()
    }

    fn topics_deleted(&mut self, _: Now, _: &[String]) -> Outcome<(), Barrier> {
        Outcome::default()
    }

    fn report_load(_: f64) {}

    fn report_appended(_: &[CoordinatorRecord]) {}

    fn report_response((): &()) {}
}

#[tokio::test]
async fn an_order_leaves_once_its_records_are_committed() {
    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let tp = cluster.create_topic(CONSUMER_OFFSETS, &[ONE, TWO]);
    let (one, two) = (Broker::start(&cluster, ONE), Broker::start(&cluster, TWO));
    for broker in [&one, &two] {
        broker.catch_up().await;
    }
    let sent = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    let count = |after: Barrier| sent[usize::from(after == Barrier::Now)].load(Ordering::Acquire);
    let (queue, receiver) = mpsc::channel(1);
    let (_context, context) = watch::channel(());
    let counted = Arc::clone(&sent);
    let stop = CancellationToken::new();
    let task = ShardTask::<CommandTestShard> {
        partition: one.partition(tp),
        epoch: LeaderEpoch(0),
        queue: receiver,
        serving: Arc::default(),
        deleted_topics: Vec::new(),
        writes: WritePause::default(),
        context,
        wall_clock: Arc::new(UnknownWallClock),
        commands: Arc::new(move |_, after| {
            counted[usize::from(after == Barrier::Now)].fetch_add(1, Ordering::AcqRel);
        }),
        commit_timeout: Duration::from_secs(30),
        stop: stop.clone(),
    };
    let running = tokio::spawn(task.run());
    let (reply, answered) = oneshot::channel();
    let job = Job::Request {
        request: Box::new(()),
        reply,
    };
    assert!(queue.send(job).await.is_ok());
    assert_eq!(answered.await, Ok(Ok(())));
    eventually("the order that waits for nothing", || count(Barrier::Now) == 1).await;
    assert_eq!(
        count(Barrier::Committed),
        0,
        "the follower has not got the record"
    );
    replicate(&one, &two, tp).await;
    eventually("the order that waited", || count(Barrier::Committed) == 1).await;
    stop.cancel();
    running.await.expect("ends");
    for broker in [one, two] {
        broker.stop().await;
    }
}
