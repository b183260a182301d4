//! Benchmarks a real controller with simulated brokers: its memory use, how long a snapshot delays requests, and how
//! soon a lost broker's partitions get new leaders.

mod broker;
mod controller;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Parser;
use metadata::ClusterImage;
use protocol::grpc::v1::controller_client::ControllerClient;
use protocol::grpc::v1::{AllocateProducerIdsRequest, CreateTopicsRequest, NewTopic, ReplicaAssignment};
use protocol::{BrokerId, Offset};

use broker::{Broker, Entries, Session};
use controller::Controller;

const TOPIC_PARTITIONS: i32 = 10_000;
/// The one simulated broker that applies every metadata entry, as a real broker does.
const OBSERVER: BrokerId = BrokerId(1);

/// Measures a controller of many brokers and partitions.
#[derive(Parser)]
struct Arguments {
    /// The path of the ottla binary.
    #[arg(long, default_value = "target/release/ottla")]
    ottla: PathBuf,
    /// The number of simulated brokers. Each uses three file descriptors.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(i32).range(3..))]
    brokers: i32,
    /// The number of topics, each with 10,000 partitions and three replicas. The broker that is killed leads every
    /// partition of the first topic.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(i32).range(1..))]
    topics: i32,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let controller = Controller::start(&arguments.ottla).await?;
    let first = Broker::start(OBSERVER).await?;
    let mut observer = first.open(
        controller.connect().await?,
        ClusterImage::default(),
        Entries::Applied,
    );
    let image = observer.until(|known| known.is_unfenced).await?;
    let mut others = Vec::new();
    for id in 2..=arguments.brokers {
        others.push(Broker::start(BrokerId(id)).await?);
    }
    // These brokers register, but have no session while the partitions are created, because one machine cannot receive
    // that much metadata for all of them.
    drop(sessions(&controller, &others, &image).await?);

    let began = Instant::now();
    create_topics(&controller, &arguments).await?;
    let partitions = arguments.topics as usize * TOPIC_PARTITIONS as usize;
    let image = observer
        .until(|known| known.image.leader_counts.partitions == partitions)
        .await?;
    println!(
        "{partitions} partitions on {} brokers, made in {:.1?}",
        image.brokers.len(),
        began.elapsed()
    );
    println!(
        "the controller's resident memory: {} MB",
        controller.resident_mb()?
    );

    let offset = decide_until_snapshot(&controller, &image).await?;
    let image = observer.until(|known| known.image.offset >= Some(offset)).await?;
    let mut sessions = sessions(&controller, &others, &image).await?;

    let lost = BrokerId(arguments.brokers);
    let led = leaderships(&image, lost);
    let began = Instant::now();
    drop((others.pop(), sessions.pop()));
    let image = observer.until(|known| known.image.brokers[&lost].fenced).await?;
    let applied = began.elapsed();
    for session in &mut sessions {
        session.until(|known| known.image.offset >= image.offset).await?;
    }
    let told = began.elapsed();
    ensure!(
        leaderships(&image, lost) + image.leader_counts.offline == 0,
        "partitions have no leader"
    );
    println!(
        "a broker with {led} leaderships is lost: new leaders applied after {applied:.0?}, all told after {told:.1?}"
    );
    Ok(())
}

/// Opens a session for each broker, and waits until it is unfenced.
async fn sessions(
    controller: &Controller,
    brokers: &[Broker],
    image: &ClusterImage,
) -> anyhow::Result<Vec<Session>> {
    let mut sessions = Vec::new();
    for broker in brokers {
        sessions.push(broker.open(controller.connect().await?, image.clone(), Entries::Received));
    }
    for session in &mut sessions {
        session.until(|known| known.is_unfenced).await?;
    }
    Ok(sessions)
}

async fn create_topics(controller: &Controller, arguments: &Arguments) -> anyhow::Result<()> {
    let followers = arguments.brokers - 1;
    let assignment = |partition| ReplicaAssignment {
        partition,
        brokers: vec![
            arguments.brokers,
            1 + partition % followers,
            1 + (partition + 1) % followers,
        ],
    };
    let led_by_one = NewTopic {
        name: "led-by-one".to_owned(),
        partitions: -1,
        replication_factor: -1,
        assignments: (0..TOPIC_PARTITIONS).map(assignment).collect(),
        ..NewTopic::default()
    };
    let placed = (1..arguments.topics).map(|number| NewTopic {
        name: format!("placed-{number}"),
        partitions: TOPIC_PARTITIONS,
        replication_factor: 3,
        ..NewTopic::default()
    });
    let mut client = ControllerClient::new(controller.connect().await?);
    for topic in [led_by_one].into_iter().chain(placed) {
        let request = CreateTopicsRequest {
            topics: vec![topic],
            ..CreateTopicsRequest::default()
        };
        let reply = client.create_topics(request).await?.into_inner();
        let error = reply.topics.first().and_then(|topic| topic.error.as_ref());
        ensure!(error.is_some_and(|error| error.code == 0), "{reply:?}");
    }
    Ok(())
}

/// Sends small metadata changes one after another, until they have triggered a snapshot and the log has been purged up
/// to it. Returns the last change's offset.
async fn decide_until_snapshot(controller: &Controller, image: &ClusterImage) -> anyhow::Result<Offset> {
    let mut client = ControllerClient::new(controller.connect().await?);
    let request = AllocateProducerIdsRequest {
        broker_id: OBSERVER.get(),
        broker_epoch: image.brokers[&OBSERVER].epoch.get(),
    };
    let (mut longest, mut afterwards) = (Duration::ZERO, 0..500);
    loop {
        let began = Instant::now();
        let header = client.allocate_producer_ids(request).await?.into_inner().header;
        longest = longest.max(began.elapsed());
        let header = header.context("an answer without a header")?;
        ensure!(
            header.error.as_ref().is_none_or(|error| error.code == 0),
            "{header:?}"
        );
        if let Some(size) = controller.snapshot_mb()?
            && afterwards.next().is_none()
        {
            println!("the longest decision before, during and after a snapshot of {size} MB: {longest:.0?}");
            return Ok(Offset(header.committed_offset));
        }
    }
}

fn leaderships(image: &ClusterImage, broker: BrokerId) -> usize {
    let held = image.partitions_by_broker.get(&broker).into_iter().flatten();
    held.filter_map(|&tp| image.partition(tp))
        .filter(|partition| partition.leader == Some(broker))
        .count()
}
