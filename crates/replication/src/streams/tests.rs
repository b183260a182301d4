//! Both tasks over a real connection on loopback, with partitions in memory.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use metadata::{BrokerRegistration, ClusterImage};
use parking_lot::Mutex;
use protocol::grpc::v1::replication_client::ReplicationClient;
use protocol::grpc::v1::{FollowerMessage, InternalHello, PartitionFetch, ReplicationHello};
use protocol::{
    BrokerEpoch, BrokerId, ErrorCode, IncarnationId, LeaderEpoch, PartitionIndex, TopicId, TopicPartition,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Status};
use transport::Dialer;

use super::model::PartitionModel;
use super::stream_state::{
    FollowerAppendJob, FollowerPartitionLookup, FollowerReadRequest, FollowerTruncationJob,
};
use super::{
    FetcherManager, FollowerPartitions, IDLE_TIMEOUT, LeaderPartitions, LeaderService, LocalBroker,
    StreamPartitions, replication_server,
};
use crate::exchange::{
    BatchesForFollower, FollowerFetch, FollowerFetchDecision, FollowerSnapshot, LeaderOffsets,
    ProgressListener, ReplicaFetcher,
};

const LEADER: BrokerId = BrokerId(1);
const FOLLOWER: BrokerId = BrokerId(2);
const TIMEOUT: Duration = Duration::from_secs(60);

struct Broker {
    id: BrokerId,
    epoch: watch::Sender<Option<BrokerEpoch>>,
    dialer: Dialer,
}

impl LocalBroker for Broker {
    fn hello(&self, expected: BrokerId) -> InternalHello {
        InternalHello {
            node_id: self.id.get(),
            expected_node_id: expected.get(),
            ..Default::default()
        }
    }

    fn check(&self, hello: &InternalHello) -> Result<(), Status> {
        if hello.expected_node_id == self.id.get() {
            Ok(())
        } else {
            Err(Status::failed_precondition("another node was expected"))
        }
    }

    fn epoch(&self) -> Option<BrokerEpoch> {
        *self.epoch.borrow()
    }

    fn dialer(&self) -> Dialer {
        self.dialer.clone()
    }
}

type Listeners = HashMap<TopicPartition, Vec<Arc<dyn ProgressListener>>>;

/// The partitions of both brokers.
#[derive(Default)]
struct Partitions {
    models: Mutex<BTreeMap<TopicPartition, PartitionModel>>,
    listeners: Mutex<Listeners>,
    changed: Notify,
    image: Mutex<Arc<ClusterImage>>,
    /// The waiting appends of the partitions whose disk is stalled.
    stalled: Mutex<HashMap<TopicPartition, Vec<(FollowerAppendJob, super::AppendCompletion)>>>,
}

impl Partitions {
    fn progressed(&self, partition: TopicPartition) {
        for listener in self.listeners.lock().get(&partition).into_iter().flatten() {
            listener.progressed(partition);
        }
        self.changed.notify_waiters();
    }

    fn with<T>(&self, partition: TopicPartition, act: impl FnOnce(&mut PartitionModel) -> T) -> T {
        let done = act(self.models.lock().entry(partition).or_default());
        self.progressed(partition);
        done
    }

    fn produce(&self, partition: TopicPartition, count: i64) {
        self.with(partition, |model| {
            for _ in 0..count {
                let value = model.leader.len() as i64;
                model.leader.push((model.epoch, value));
            }
        });
    }

    async fn wait_until(&self, met: impl Fn(&BTreeMap<TopicPartition, PartitionModel>) -> bool) {
        let waiting = async {
            loop {
                let changed = self.changed.notified();
                tokio::pin!(changed);
                changed.as_mut().enable();
                if met(&self.models.lock()) {
                    return;
                }
                changed.await;
            }
        };
        let met = timeout(TIMEOUT, waiting).await.is_ok();
        assert!(met, "the condition was not met in time: {:?}", self.models.lock());
    }

    async fn wait_until_settled(&self) {
        self.wait_until(|models| models.values().all(PartitionModel::is_settled))
            .await;
    }
}

impl StreamPartitions for Partitions {
    fn image(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.image.lock())
    }

    fn for_leader_stream(self: Arc<Self>) -> Box<dyn LeaderPartitions> {
        Box::new(Access(self, HashSet::new()))
    }

    fn for_follower_stream(self: Arc<Self>) -> Box<dyn FollowerPartitions> {
        Box::new(Access(self, HashSet::new()))
    }
}

/// One stream's access to the partitions, and those that it is subscribed to.
struct Access(Arc<Partitions>, HashSet<TopicPartition>);

impl std::ops::Deref for Access {
    type Target = Partitions;

    fn deref(&self) -> &Partitions {
        &self.0
    }
}

impl LeaderPartitions for Access {
    fn image(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.image.lock())
    }

    fn fetch(
        &self,
        from: BrokerId,
        _: BrokerEpoch,
        partition: TopicPartition,
        fetch: &FollowerFetch,
    ) -> Result<FollowerFetchDecision, ErrorCode> {
        assert_eq!(from, FOLLOWER);
        if !self.models.lock().contains_key(&partition) {
            return Err(ErrorCode::UnknownTopicId);
        }
        self.with(partition, |model| model.fetch(fetch))
    }

    fn on_status(&self, _: BrokerId, _: TopicPartition, _: LeaderEpoch, _: bool) {}

    fn positions(&self, partition: TopicPartition) -> Result<LeaderOffsets, ErrorCode> {
        let models = self.models.lock();
        let model = models.get(&partition).ok_or(ErrorCode::UnknownTopicId)?;
        Ok(model.positions())
    }

    fn read(&self, order: FollowerReadRequest) -> BoxFuture<'static, Result<BatchesForFollower, ErrorCode>> {
        let models = self.models.lock();
        let model = &models[&order.partition];
        let read = model
            .validate(&order)
            .map(|validated| model.read(&order, validated));
        async move { read }.boxed()
    }

    fn subscribe(&mut self, partition: TopicPartition, listener: Arc<dyn ProgressListener>) {
        self.listeners.lock().entry(partition).or_default().push(listener);
        self.1.insert(partition);
    }

    fn is_subscribed(&self, partition: TopicPartition) -> bool {
        self.1.contains(&partition)
    }

    fn unsubscribe(&mut self, partition: TopicPartition) {
        self.1.remove(&partition);
    }
}

impl FollowerPartitionLookup for Access {
    fn following(&self, partition: TopicPartition) -> Option<FollowerSnapshot> {
        let models = self.models.lock();
        Some(models.get(&partition)?.following(LEADER))
    }
}

impl FollowerPartitions for Access {
    fn image(&self) -> Arc<ClusterImage> {
        LeaderPartitions::image(self)
    }

    fn append(&self, append: FollowerAppendJob, completion: super::AppendCompletion) {
        if let Some(waiting) = self.stalled.lock().get_mut(&append.partition) {
            return waiting.push((append, completion));
        }
        let appended = self.with(append.partition, |model| {
            let appended = model.append(append.leader_epoch, append.previous, &append.batches);
            if appended {
                model.durable = model.follower.len();
                model.learn(append.high_watermark);
            }
            appended
        });
        completion.finish(appended);
    }

    fn repair(&self, work: FollowerTruncationJob) -> BoxFuture<'static, bool> {
        let repaired = self.with(work.partition, |model| model.repair(&work));
        async move { repaired }.boxed()
    }

    fn subscribe(&mut self, partition: TopicPartition, listener: Arc<dyn ProgressListener>) {
        LeaderPartitions::subscribe(self, partition, listener);
    }

    fn unsubscribe(&mut self, partition: TopicPartition) {
        LeaderPartitions::unsubscribe(self, partition);
    }
}

/// A leader's internal port and a follower's fetchers, over shared partitions.
struct Pair {
    partitions: Arc<Partitions>,
    follower: Arc<Broker>,
    fetchers: FetcherManager,
    port: Option<Port>,
}

struct Port {
    address: SocketAddr,
    stop: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

fn registration(id: BrokerId, epoch: i64, address: &str) -> Arc<BrokerRegistration> {
    Arc::new(BrokerRegistration {
        id,
        epoch: BrokerEpoch(epoch),
        incarnation: IncarnationId::ZERO,
        endpoints: Vec::new(),
        internal_address: address.to_owned(),
        rack: None,
        log_dirs: Vec::new(),
        fenced: false,
        in_controlled_shutdown: false,
        version: String::new(),
    })
}

impl Pair {
    fn new() -> Self {
        Self::with_buffer(192 << 20)
    }

    fn with_buffer(bytes: usize) -> Self {
        let partitions = Arc::new(Partitions::default());
        let follower = Arc::new(Broker {
            id: FOLLOWER,
            epoch: watch::Sender::new(Some(BrokerEpoch(1))),
            dialer: Dialer::plain(),
        });
        let fetchers = FetcherManager::new(Arc::clone(&follower) as _, Arc::clone(&partitions) as _, bytes);
        Self {
            partitions,
            follower,
            fetchers,
            port: None,
        }
    }

    fn register(&self, id: BrokerId, epoch: i64, address: &str) {
        let mut image = self.partitions.image.lock();
        let mut newer = ClusterImage::clone(&image);
        newer.brokers.insert(id, registration(id, epoch, address));
        *image = Arc::new(newer);
    }

    /// Starts the leader's port, at the address it had if it had one.
    fn serve(&mut self, at: Option<SocketAddr>) {
        let at = at.unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 0)));
        let incoming = TcpIncoming::bind(at).expect("the port can be bound");
        let address = incoming.local_addr().expect("bound");
        let stop = CancellationToken::new();
        let leader = Broker {
            id: LEADER,
            epoch: watch::Sender::new(Some(BrokerEpoch(1))),
            dialer: Dialer::plain(),
        };
        let service = LeaderService::new(Arc::new(leader), Arc::clone(&self.partitions) as _, stop.clone());
        let server = Server::builder()
            .add_service(replication_server(service))
            .serve_with_incoming_shutdown(incoming.with_nodelay(Some(true)), stop.clone().cancelled_owned());
        let task = tokio::spawn(async move { server.await.expect("the server runs") });
        self.register(LEADER, 1, &address.to_string());
        self.register(FOLLOWER, 1, "127.0.0.1:1");
        self.port = Some(Port { address, stop, task });
    }

    async fn stop_serving(&mut self) -> SocketAddr {
        let port = self.port.take().expect("it serves");
        port.stop.cancel();
        timeout(TIMEOUT, port.task)
            .await
            .expect("streams end with the service")
            .expect("no panic");
        port.address
    }

    fn follow(&self, partition: TopicPartition, in_sync: bool) {
        let following = self.partitions.with(partition, |model| model.following(LEADER));
        let following = FollowerSnapshot { in_sync, ..following };
        self.fetchers.update(partition, Some(following));
    }
}

/// Returns the status with which the leader ends a stream that sends these messages.
async fn refused(pair: &Pair, messages: Vec<FollowerMessage>) -> Status {
    let address = pair.port.as_ref().expect("it serves").address;
    let mut client = ReplicationClient::connect(format!("http://{address}"))
        .await
        .expect("the port is open");
    // Keep the request open, so that it is the leader that ends the stream.
    let messages = tokio_stream::iter(messages).chain(tokio_stream::pending());
    let ending = async {
        let mut answers = client.replicate(messages).await?.into_inner();
        while answers.message().await?.is_some() {}
        Ok::<(), Status>(())
    };
    timeout(TIMEOUT, ending)
        .await
        .expect("the stream ends")
        .expect_err("the stream is refused")
}

fn hello(node: i32, expected: BrokerId, epoch: i64) -> FollowerMessage {
    let node = InternalHello {
        node_id: node,
        expected_node_id: expected.get(),
        ..Default::default()
    };
    FollowerMessage {
        hello: Some(ReplicationHello {
            hello: Some(node),
            broker_epoch: epoch,
            tells_log_start: true,
            catching_up: false,
        }),
        ..Default::default()
    }
}

fn partitions(count: i32) -> Vec<TopicPartition> {
    let topic = TopicId::random();
    (0..count)
        .map(|index| TopicPartition::new(topic, PartitionIndex(index)))
        .collect()
}

#[tokio::test]
async fn appends_to_fifty_partitions_travel_in_one_message() {
    let mut pair = Pair::new();
    pair.serve(None);
    let all = partitions(50);
    let mut first = hello(
        FOLLOWER.get(),
        LEADER,
        pair.follower.epoch().expect("registered").get(),
    );
    first.credit = 64 << 20;
    for &partition in &all {
        let fetch = pair.partitions.with(partition, |model| FollowerFetch {
            leader_epoch: model.epoch,
            position: model.position(),
        });
        let fetch = super::wire::PartitionFetchInSession {
            partition,
            generation: protocol::StreamGeneration(1),
            fetch,
            lacks_room: false,
            paused: false,
            compaction: storage::CompactionProgress::default(),
        };
        first.fetches.push(fetch.to_wire());
    }
    let address = pair.port.as_ref().expect("it serves").address;
    let client = ReplicationClient::connect(format!("http://{address}")).await;
    let messages = tokio_stream::iter([first]).chain(tokio_stream::pending());
    let opened = client.expect("the port is open").replicate(messages).await;
    let mut updates = opened.expect("the hello is valid").into_inner();
    let mut next_message = async || updates.message().await.expect("no error").expect("no end");
    assert_eq!(
        next_message().await.data.len(),
        50,
        "each session opens with its offsets"
    );

    for _ in 0..2 {
        crate::merge_hand_offs(|| {
            for &partition in &all {
                pair.partitions.produce(partition, 1);
            }
        });
        let mut message = next_message().await;
        while message.heartbeat {
            message = next_message().await;
        }
        let with_batches = message.data.iter().filter(|data| !data.batches.is_empty());
        assert_eq!(with_batches.count(), 50);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_streams_replicate_during_production() {
    let mut pair = Pair::new();
    pair.serve(None);
    let all = partitions(8);
    for (index, &partition) in all.iter().enumerate() {
        pair.partitions.produce(partition, 2_000);
        pair.follow(partition, index % 2 == 0);
    }
    for round in 0..20 {
        for &partition in &all {
            pair.partitions.produce(partition, round);
        }
        tokio::task::yield_now().await;
    }
    pair.partitions.wait_until_settled().await;
    // The stream is idle. One more record must be replicated without any other event.
    pair.partitions.produce(all[3], 1);
    pair.partitions.wait_until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_reconnects_to_a_restarted_leader() {
    let mut pair = Pair::new();
    pair.serve(None);
    let partition = partitions(1)[0];
    pair.partitions.produce(partition, 10);
    pair.follow(partition, true);
    pair.partitions.wait_until_settled().await;
    let address = pair.stop_serving().await;
    pair.partitions.produce(partition, 10);
    pair.serve(Some(address));
    pair.partitions.wait_until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unresponsive_address_is_abandoned() {
    let mut pair = Pair::new();
    let hole = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = hole.local_addr().expect("bound").to_string();
    pair.register(FOLLOWER, 1, "127.0.0.1:1");
    pair.register(LEADER, 1, &address);
    let partition = partitions(1)[0];
    pair.partitions.produce(partition, 5);
    pair.follow(partition, true);
    // The follower connects to an address that never responds.
    let _silent = hole.accept().await.expect("the follower connects");
    pair.serve(None);
    pair.partitions.wait_until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_fetcher_has_a_connection_when_their_number_changes() {
    let mut pair = Pair::new();
    pair.serve(None);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    pair.register(LEADER, 1, &listener.local_addr().expect("bound").to_string());
    let leader = pair.port.as_ref().expect("it serves").address;
    let (open, mut connections) = watch::channel(0);
    tokio::spawn(async move {
        while let Ok((mut follower, _)) = listener.accept().await {
            let open = open.clone();
            open.send_modify(|count| *count += 1);
            let mut leader = TcpStream::connect(leader).await.expect("it serves");
            tokio::spawn(async move {
                let _ = tokio::io::copy_bidirectional(&mut follower, &mut leader).await;
                open.send_modify(|count| *count -= 1);
            });
        }
    });
    // One of three brokers leads every third partition.
    let led: Vec<_> = partitions(60).into_iter().step_by(3).collect();
    for (fetchers, expected) in [(3, 3), (1_000, 16), (1, 1), (2, 2)] {
        for in_sync in [false, true] {
            for &partition in &led {
                pair.partitions.produce(partition, 5);
                pair.follow(partition, in_sync);
            }
            pair.fetchers.set_fetchers_per_leader(fetchers);
            pair.partitions.wait_until_settled().await;
        }
        let is_met = timeout(TIMEOUT, connections.wait_for(|&count| count == expected))
            .await
            .is_ok();
        assert!(
            is_met,
            "{fetchers} fetchers have {} connections",
            *connections.borrow()
        );
    }
    assert_eq!(pair.fetchers.lost_leaders().lost_since(LEADER), None);
}

#[tokio::test]
async fn partitions_stay_on_their_fetcher_while_new_connections_are_refused() {
    let mut pair = Pair::new();
    pair.serve(None);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    pair.register(LEADER, 1, &listener.local_addr().expect("bound").to_string());
    let all = partitions(2);
    for &partition in &all {
        pair.follow(partition, true);
    }
    let (mut follower, _) = listener.accept().await.expect("the follower connects");
    drop(listener);
    let leader = pair.port.as_ref().expect("it serves").address;
    let mut leader = TcpStream::connect(leader).await.expect("it serves");
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut follower, &mut leader).await });
    pair.fetchers.set_fetchers_per_leader(2);
    for _ in 0..3 {
        pair.partitions.produce(all[1], 1);
        pair.partitions.wait_until_settled().await;
    }
}

async fn wait_for_free_bytes(pair: &Pair, is_met: impl Fn(u64) -> bool) {
    let (mut ticks, start) = (
        tokio::time::interval(Duration::from_millis(5)),
        tokio::time::Instant::now(),
    );
    while !is_met(pair.fetchers.free_buffer_bytes()) {
        assert!(
            ticks.tick().await < start + TIMEOUT,
            "{} bytes are free",
            pair.fetchers.free_buffer_bytes()
        );
    }
}

#[tokio::test]
async fn stalled_fetchers_stay_within_the_limit_and_do_not_stop_another() {
    const LIMIT: usize = 20_000;
    let mut pair = Pair::with_buffer(LIMIT);
    pair.serve(None);
    pair.fetchers.set_fetchers_per_leader(4);
    let all = partitions(4);
    *pair.partitions.stalled.lock() = all[1..]
        .iter()
        .map(|&partition| (partition, Vec::new()))
        .collect();
    for &partition in &all {
        pair.partitions.produce(partition, 1_000);
        pair.follow(partition, true);
    }
    pair.partitions
        .wait_until(|models| models[&all[0]].is_settled())
        .await;

    // The partitions move while their old streams are still appending.
    pair.fetchers.set_fetchers_per_leader(1);
    let waiting: Vec<_> = pair
        .partitions
        .stalled
        .lock()
        .drain()
        .flat_map(|(_, appends)| appends)
        .collect();
    let bytes: usize = waiting.iter().map(|(append, _)| append.batches.len()).sum();
    assert!((1..=LIMIT).contains(&bytes), "{bytes}");
    for (append, completion) in waiting {
        tokio::task::yield_now().await;
        let stream = Arc::clone(&pair.partitions).for_follower_stream();
        stream.append(append, completion);
    }
    pair.partitions.wait_until_settled().await;
    for partition in all {
        pair.fetchers.update(partition, None);
    }
    wait_for_free_bytes(&pair, |free| free == LIMIT as u64).await;
}

#[tokio::test]
async fn an_idle_stream_gives_back_its_credit_and_still_replicates() {
    let mut pair = Pair::with_buffer(20_000);
    pair.serve(None);
    pair.fetchers.set_fetchers_per_leader(4);
    let all = partitions(4);
    // The first stream takes half of the limit, and each later one half of the rest.
    for &partition in &all {
        pair.partitions.produce(partition, 1_000);
        pair.follow(partition, true);
        pair.partitions.wait_until_settled().await;
    }
    wait_for_free_bytes(&pair, |free| free > 5_000).await;
    pair.partitions.produce(all[0], 1);
    pair.partitions.wait_until_settled().await;
}

/// Forwards connections to `leader`, and its responses at `bytes_per_tick` per tenth of [`IDLE_TIMEOUT`].
async fn slow_link(listener: TcpListener, leader: SocketAddr, bytes_per_tick: usize) {
    while let Ok((follower, _)) = listener.accept().await {
        let (mut from_leader, mut to_leader) =
            TcpStream::connect(leader).await.expect("it serves").into_split();
        let (mut from_follower, mut to_follower) = follower.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_follower, &mut to_leader).await });
        tokio::spawn(async move {
            let (mut buffer, mut ticks) = (vec![0; bytes_per_tick], tokio::time::interval(IDLE_TIMEOUT / 10));
            while let Ok(read @ 1..) = from_leader.read(&mut buffer).await
                && to_follower.write_all(&buffer[..read]).await.is_ok()
            {
                ticks.tick().await;
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_takes_longer_than_the_timeout_arrives() {
    let mut pair = Pair::new();
    pair.serve(None);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    pair.register(LEADER, 1, &listener.local_addr().expect("bound").to_string());
    let leader = pair.port.as_ref().expect("it serves").address;
    // One HTTP/2 frame of 136 kB, which takes 14 ticks. The other stream waits behind it.
    tokio::spawn(slow_link(listener, leader, 10_000));
    let all = partitions(2);
    pair.partitions.produce(all[0], 2_000);
    pair.partitions.produce(all[1], 1);
    pair.follow(all[0], true);
    pair.follow(all[1], false);
    pair.partitions.wait_until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_diverged_follower_truncates_to_where_the_logs_agree() {
    let mut pair = Pair::new();
    pair.serve(None);
    let partition = partitions(1)[0];
    pair.partitions.produce(partition, 5);
    pair.partitions.with(partition, |model| {
        model.follower = model.leader[..3].to_vec();
        // Appended by a former leader, and never replicated.
        model
            .follower
            .extend([(LeaderEpoch(0), -1), (LeaderEpoch(1), -2), (LeaderEpoch(1), -3)]);
        model.leader.truncate(3);
        model
            .leader
            .extend([(LeaderEpoch(2), 100), (LeaderEpoch(2), 101)]);
        model.durable = model.follower.len();
        model.epoch = LeaderEpoch(2);
        model.on_message();
    });
    pair.follow(partition, true);
    pair.partitions.wait_until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_below_the_leader_log_start_restarts_its_log() {
    let mut pair = Pair::new();
    pair.serve(None);
    let partition = partitions(1)[0];
    pair.partitions.produce(partition, 50);
    pair.partitions.with(partition, |model| {
        model.leader_start = 40;
        model.high_watermark = 40;
    });
    pair.follow(partition, false);
    pair.partitions.wait_until_settled().await;
    pair.partitions
        .with(partition, |model| assert_eq!(model.follower_start, 40));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_registration_opens_a_new_stream() {
    let mut pair = Pair::new();
    pair.serve(None);
    let partition = partitions(1)[0];
    pair.partitions.produce(partition, 5);
    // The leader has not seen the registration that the follower presents.
    pair.follower.epoch.send_replace(Some(BrokerEpoch(7)));
    pair.follow(partition, true);
    pair.register(FOLLOWER, 7, "127.0.0.1:1");
    pair.partitions.wait_until_settled().await;
    // A new registration closes the stream and opens another.
    pair.register(FOLLOWER, 9, "127.0.0.1:1");
    pair.follower.epoch.send_replace(Some(BrokerEpoch(9)));
    pair.partitions.produce(partition, 5);
    pair.partitions.wait_until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unassigned_partition_is_no_longer_replicated() {
    let mut pair = Pair::new();
    pair.serve(None);
    let all = partitions(2);
    for &partition in &all {
        pair.partitions.produce(partition, 5);
        pair.follow(partition, true);
    }
    pair.partitions.wait_until_settled().await;
    pair.fetchers.update(all[0], None);
    // The stop message precedes later messages on the same stream.
    pair.partitions.produce(all[1], 1);
    pair.partitions
        .wait_until(|models| models[&all[1]].is_settled())
        .await;
    pair.follow(all[0], false);
    pair.partitions.produce(all[0], 1);
    pair.partitions.wait_until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_peers_and_invalid_messages_are_rejected() {
    let mut pair = Pair::new();
    pair.serve(None);
    pair.register(FOLLOWER, 5, "127.0.0.1:1");
    let no_hello = refused(&pair, vec![FollowerMessage::default()]).await;
    assert_eq!(no_hello.code(), Code::InvalidArgument);
    let wrong_node = refused(&pair, vec![hello(2, BrokerId(9), 5)]).await;
    assert_eq!(wrong_node.code(), Code::FailedPrecondition);
    let earlier = refused(&pair, vec![hello(2, LEADER, 4)]).await;
    assert_eq!(earlier.code(), Code::FailedPrecondition);
    assert!(earlier.message().contains("epoch 4"), "{earlier}");
    // A broker epoch that may become valid gets a retriable error.
    let later = refused(&pair, vec![hello(2, LEADER, 6)]).await;
    assert_eq!(later.code(), Code::Unavailable);
    let unknown = refused(&pair, vec![hello(77, LEADER, 1)]).await;
    assert_eq!(unknown.code(), Code::Unavailable);

    let nonsense = FollowerMessage {
        fetches: vec![PartitionFetch {
            topic_id: vec![1, 2, 3].into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let malformed = refused(&pair, vec![hello(2, LEADER, 5), nonsense]).await;
    assert_eq!(malformed.code(), Code::InvalidArgument);
    assert!(malformed.message().contains("3 bytes"), "{malformed}");
    // A registration that ends while its stream is open ends the stream.
    let (ended, ()) = tokio::join!(refused(&pair, vec![hello(2, LEADER, 5)]), async {
        pair.register(FOLLOWER, 8, "127.0.0.1:1");
    });
    assert_eq!(ended.code(), Code::FailedPrecondition);
}
