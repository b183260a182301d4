//! The load generator of the benchmarks. It uses the same stock client (librdkafka) for every broker, and measures
//! the CPU time of the named processes meanwhile. Each command prints one JSON object, and `members` also prints one
//! for each event before that.
//!
//! Results are counted in a measurement window. It opens after a warm-up and closes before the last records are
//! awaited, so the results include neither the first connection nor the end of the run.

mod client;
mod clock;
mod commits;
mod consume;
mod fill;
mod group;
mod latency;
mod members;
mod memory;
mod payloads;
mod produce;
mod ready;
mod topics;
mod transactions;
mod usage;
mod window;

use std::{process::ExitCode, time::Duration};

use clap::{Parser, Subcommand};

use crate::{
    group::Membership,
    window::{Edges, Window},
};

#[derive(Debug, Parser)]
#[command(
    name = "load",
    about = "Load on a Kafka cluster by a stock client, and what it costs the cluster's processes"
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Touch memory once, so that a virtual machine's host has backed it before anything is measured.
    Touch {
        /// The amount of memory in MiB. At most three quarters of the available memory is used.
        #[arg(long)]
        mib: u64,
    },
    /// Wait until a cluster that is starting has all its brokers and acknowledges a record.
    Ready {
        #[command(flatten)]
        cluster: Cluster,
        /// The number of brokers in the complete cluster. The test topic has this many replicas.
        #[arg(long)]
        brokers: usize,
        /// When the processes were started, in seconds since 1970.
        #[arg(long)]
        since: f64,
        /// Give up after this many seconds.
        #[arg(long, default_value_t = 120)]
        patience: u64,
    },
    /// Create a topic and wait until all replicas are in sync.
    CreateTopic {
        #[command(flatten)]
        topic: Topic,
        #[arg(long)]
        partitions: i32,
        #[arg(long)]
        replication_factor: i32,
        /// A topic configuration as key=value. May be repeated.
        #[arg(long = "config")]
        configs: Vec<String>,
    },
    /// Wait until all replicas of a topic are in sync.
    WaitInSync {
        #[command(flatten)]
        topic: Topic,
        #[arg(long)]
        partitions: i32,
        #[arg(long)]
        replication_factor: i32,
        /// Give up after this many seconds.
        #[arg(long, default_value_t = 120)]
        patience: u64,
    },
    /// Replace a topic's configuration with these values.
    AlterTopic {
        #[command(flatten)]
        topic: Topic,
        /// A topic configuration as key=value. May be repeated.
        #[arg(long = "config")]
        configs: Vec<String>,
    },
    /// Delete a topic.
    DeleteTopic {
        #[command(flatten)]
        topic: Topic,
    },
    /// Produce with acks=all, as fast as possible or at a fixed rate.
    Produce {
        #[command(flatten)]
        topic: Topic,
        #[command(flatten)]
        window: Window,
        #[arg(long, default_value_t = 1024)]
        record_bytes: usize,
        /// Records per second, on a fixed schedule (open loop). By default, records are sent as fast as
        /// acknowledgements allow.
        #[arg(long)]
        rate: Option<u32>,
        /// The number of records in flight, if --rate is not given.
        #[arg(long, default_value_t = 16_384)]
        in_flight: usize,
        #[arg(long, default_value_t = 5)]
        linger_ms: u32,
        /// Compress batches with this codec. The values are then text instead of random bytes.
        #[arg(long)]
        compression: Option<String>,
        /// A librdkafka property as KEY=VALUE. May be repeated.
        #[arg(long = "property", value_name = "KEY=VALUE")]
        properties: Vec<String>,
        /// Write in transactions, and commit each after this many milliseconds.
        #[arg(long)]
        commit_every_ms: Option<u64>,
        /// Control the measurement window from standard input: after the warm-up, a line opens it and the end of the
        /// input closes it. Each must arrive within --seconds.
        #[arg(long)]
        told: bool,
    },
    /// Commit transactions, one after the other, with a few records each.
    Transactions {
        #[command(flatten)]
        topic: Topic,
        /// The prefix of the producers' transactional ids.
        #[arg(long)]
        id: String,
        #[arg(long, default_value_t = 1)]
        producers: usize,
        /// The number of records in each transaction.
        #[arg(long, default_value_t = 1)]
        records: usize,
        #[arg(long, default_value_t = 1024)]
        record_bytes: usize,
        #[command(flatten)]
        window: Window,
        /// Control the measurement window from standard input, as for `produce`, and print a line of JSON for each
        /// commit.
        #[arg(long)]
        told: bool,
    },
    /// Produce a fixed number of records with repeating keys.
    Fill {
        #[command(flatten)]
        topic: Topic,
        #[arg(long)]
        records: u64,
        /// The number of distinct keys.
        #[arg(long)]
        keys: u64,
        #[arg(long, default_value_t = 1024)]
        record_bytes: usize,
    },
    /// Consume the newest records over and over.
    Consume {
        #[command(flatten)]
        topic: Topic,
        #[command(flatten)]
        window: Window,
        /// The number of newest records to read, across all partitions.
        #[arg(long, default_value_t = 524_288)]
        newest: i64,
        /// A property of librdkafka, as often as needed.
        #[arg(long = "property", value_name = "KEY=VALUE")]
        properties: Vec<String>,
    },
    /// Run members of a group and print their events, until standard input ends.
    Members {
        #[command(flatten)]
        topic: Topic,
        #[arg(long)]
        group: String,
        #[command(flatten)]
        membership: Membership,
        #[arg(long)]
        count: usize,
        /// Have each member commit this often, one commit at a time.
        #[arg(long)]
        commit_every_ms: Option<u64>,
    },
    /// Commit offsets as fast as possible, as members of stable groups.
    Commits {
        #[command(flatten)]
        topic: Topic,
        /// The prefix of the group ids.
        #[arg(long)]
        group: String,
        #[command(flatten)]
        membership: Membership,
        #[arg(long, default_value_t = 1)]
        groups: usize,
        /// The number of members in each group.
        #[arg(long, default_value_t = 1)]
        members: usize,
        /// The number of commits that each member keeps in flight.
        #[arg(long, default_value_t = 1)]
        in_flight: usize,
        #[command(flatten)]
        window: Window,
    },
}

#[derive(Debug, clap::Args)]
struct Cluster {
    /// The bootstrap servers, as a comma-separated list of host:port.
    #[arg(long)]
    bootstrap: String,
}

#[derive(Debug, clap::Args)]
struct Topic {
    #[command(flatten)]
    cluster: Cluster,
    #[arg(long)]
    topic: String,
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(figures) => {
            println!("{figures}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("load: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<serde_json::Value> {
    match command {
        Command::Touch { mib } => memory::touch(mib),
        Command::Ready {
            cluster,
            brokers,
            since,
            patience,
        } => ready::wait(&cluster.bootstrap, brokers, since, Duration::from_secs(patience)),
        Command::CreateTopic {
            topic,
            partitions,
            replication_factor,
            configs,
        } => topics::create(
            &topic.cluster.bootstrap,
            &topic.topic,
            partitions,
            replication_factor,
            &configs,
        ),
        Command::WaitInSync {
            topic,
            partitions,
            replication_factor,
            patience,
        } => topics::wait_in_sync(
            &topic.cluster.bootstrap,
            &topic.topic,
            partitions,
            replication_factor,
            Duration::from_secs(patience),
        ),
        Command::AlterTopic { topic, configs } => {
            topics::alter(&topic.cluster.bootstrap, &topic.topic, &configs)
        }
        Command::DeleteTopic { topic } => topics::delete(&topic.cluster.bootstrap, &topic.topic),
        Command::Produce {
            topic,
            window,
            record_bytes,
            rate,
            in_flight,
            linger_ms,
            compression,
            properties,
            commit_every_ms,
            told,
        } => produce::run(&produce::Load {
            bootstrap: topic.cluster.bootstrap,
            topic: topic.topic,
            window,
            edges: edges(told),
            record_bytes,
            pace: rate.map_or(produce::Pace::Saturating { in_flight }, |per_second| {
                produce::Pace::Scheduled { per_second }
            }),
            linger_ms,
            compression,
            properties,
            transactions_of: commit_every_ms.map(Duration::from_millis),
        }),
        Command::Transactions {
            topic,
            id,
            producers,
            records,
            record_bytes,
            window,
            told,
        } => transactions::run(&transactions::Load {
            bootstrap: topic.cluster.bootstrap,
            topic: topic.topic,
            id,
            producers,
            records,
            record_bytes,
            window,
            edges: edges(told),
        }),
        Command::Fill {
            topic,
            records,
            keys,
            record_bytes,
        } => fill::run(&fill::Load {
            bootstrap: topic.cluster.bootstrap,
            topic: topic.topic,
            records,
            keys,
            record_bytes,
        }),
        Command::Consume {
            topic,
            window,
            newest,
            properties,
        } => consume::run(&consume::Load {
            bootstrap: topic.cluster.bootstrap,
            topic: topic.topic,
            window,
            newest,
            properties,
        }),
        Command::Members {
            topic,
            group,
            membership,
            count,
            commit_every_ms,
        } => members::run(&members::Members {
            bootstrap: topic.cluster.bootstrap,
            topic: topic.topic,
            group,
            membership,
            count,
            commit_every: commit_every_ms.map(Duration::from_millis),
        }),
        Command::Commits {
            topic,
            group,
            membership,
            groups,
            members,
            in_flight,
            window,
        } => commits::run(&commits::Load {
            bootstrap: topic.cluster.bootstrap,
            topic: topic.topic,
            group,
            membership,
            groups,
            members,
            in_flight,
            window,
        }),
    }
}

const fn edges(told: bool) -> Edges {
    if told { Edges::FromStdin } else { Edges::Timed }
}
