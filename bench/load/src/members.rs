//! Runs group members that print their events as they happen. Each event is one line of JSON with the time (`at`, in
//! seconds since 1970) and the member's number in this process.
//!
//! The calling script stops members and brokers meanwhile, and knows when it did. At the end of standard input the
//! members leave the group cleanly. If the process is killed, they do not.

use std::{
    collections::BTreeSet,
    io::{self, Write as _},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::Context;
use parking_lot::Mutex;
use rdkafka::{
    ClientContext, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _, ConsumerContext, Rebalance},
    error::KafkaError,
};
use serde_json::{Value, json};

use crate::{
    clock,
    group::{Membership, partitions},
};

/// How long a member polls for its next event before it checks whether it must leave.
const IDLE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Members {
    pub(crate) bootstrap: String,
    pub(crate) topic: String,
    pub(crate) group: String,
    pub(crate) membership: Membership,
    pub(crate) count: usize,
    /// How often each member commits, with one commit in flight. `None` disables commits.
    pub(crate) commit_every: Option<Duration>,
}

/// Joins with all members at once, and stays until standard input ends.
pub(crate) fn run(members: &Members) -> anyhow::Result<Value> {
    let leaving = AtomicBool::new(false);
    tell(&json!({"event": "starting", "at": clock::now()}));
    thread::scope(|scope| {
        let threads: Vec<_> = (0..members.count)
            .map(|number| {
                let leaving = &leaving;
                scope.spawn(move || {
                    attend(members, number, leaving).inspect_err(|error| {
                        tell(&json!({"event": "failed", "at": clock::now(), "member": number, "why": format!("{error:#}")}));
                    })
                })
            })
            .collect();
        let told = io::copy(&mut io::stdin().lock(), &mut io::sink());
        leaving.store(true, Ordering::Relaxed);
        for thread in threads {
            thread.join().expect("a member does not panic")?;
        }
        told.context("cannot read standard input")
    })?;
    Ok(json!({"event": "left", "at": clock::now()}))
}

/// Runs one member until it must leave.
fn attend(members: &Members, number: usize, leaving: &AtomicBool) -> anyhow::Result<()> {
    let consumer: BaseConsumer<Member> = members
        .membership
        .config(&members.bootstrap, &members.group)
        .create_with_context(Member::new(number))
        .context("cannot make a member")?;
    consumer.subscribe(&[&members.topic])?;
    tell(&json!({"event": "subscribed", "at": clock::now(), "member": number}));
    let over = AtomicBool::new(false);
    thread::scope(|scope| {
        let committer = members.commit_every.map(|every| {
            scope.spawn({
                let (consumer, over) = (&consumer, &over);
                move || commit(consumer, &members.topic, every, over)
            })
        });
        let polled = poll(&consumer, leaving);
        over.store(true, Ordering::Relaxed);
        let committed = committer.map(|thread| thread.join().expect("a committer does not panic"));
        polled.and(committed.unwrap_or(Ok(())))
    })?;
    tell(&json!({"event": "leaving", "at": clock::now(), "member": number}));
    drop(consumer);
    Ok(())
}

/// Serves the member's callbacks until it must leave.
fn poll(consumer: &BaseConsumer<Member>, leaving: &AtomicBool) -> anyhow::Result<()> {
    while !leaving.load(Ordering::Relaxed) {
        if let Some(Err(error @ KafkaError::MessageConsumptionFatal(_))) = consumer.poll(IDLE) {
            return Err(error).context("the member is of no use any more");
        }
    }
    Ok(())
}

/// Commits for the first of the member's partitions, once in `every` at most and one commit at a time.
fn commit(
    consumer: &BaseConsumer<Member>,
    topic: &str,
    every: Duration,
    over: &AtomicBool,
) -> anyhow::Result<()> {
    let member = consumer.context();
    let mut offset = 0;
    while !over.load(Ordering::Relaxed) {
        let began = Instant::now();
        let owned = member.owned.lock().first().copied();
        if let Some(partition) = owned {
            let mut offsets = TopicPartitionList::new();
            offsets.add_partition_offset(topic, partition, Offset::Offset(offset))?;
            offset += 1;
            let sent = clock::now();
            let refused = consumer.commit(&offsets, CommitMode::Sync).err();
            tell(&json!({
                "event": "committed", "at": clock::now(), "member": member.number, "sent": sent,
                "refused": refused.map(|error| error.to_string()),
            }));
        }
        thread::sleep(every.saturating_sub(began.elapsed()));
    }
    Ok(())
}

/// The partitions that a member owns. Its rebalance callbacks print the changes.
#[derive(Debug)]
struct Member {
    number: usize,
    owned: Mutex<BTreeSet<i32>>,
}

impl Member {
    fn new(number: usize) -> Self {
        Self {
            number,
            owned: Mutex::default(),
        }
    }
}

impl ClientContext for Member {}

impl ConsumerContext for Member {
    fn post_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let (event, moved) = match rebalance {
            Rebalance::Assign(list) => ("assigned", partitions(list)),
            Rebalance::Revoke(list) => ("revoked", partitions(list)),
            Rebalance::Error(error) => {
                let why = error.to_string();
                tell(&json!({"event": "failed", "at": clock::now(), "member": self.number, "why": why}));
                return;
            }
        };
        let mut owned = self.owned.lock();
        for partition in &moved {
            if event == "assigned" {
                owned.insert(*partition);
            } else {
                owned.remove(partition);
            }
        }
        drop(owned);
        tell(&json!({"event": event, "at": clock::now(), "member": self.number, "partitions": moved}));
    }
}

/// Prints an event as one line on standard output. A write error is ignored, because it means that the reader has gone.
pub(crate) fn tell(event: &Value) {
    let _ = writeln!(io::stdout().lock(), "{event}");
}
