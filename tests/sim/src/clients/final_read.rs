//! Reads every replica after the faults, and checks the whole history.

use std::collections::BTreeMap;

use chaos_checker::{ABORTED, Anomaly, Entry, Event, Holder, KeyRecord, Outcome, Rules};
use protocol::ErrorCode;

use super::client::{Client, PartitionId};
use super::consumer::{self, Isolation};
use super::ledger::{Item, Ledger, Value};
use super::{TopicKind, offsets, retention};
use crate::report::fail;

type Records = Vec<(i64, Value)>;

/// A partition's committed records at the end of the run.
pub(super) struct Contents {
    pub(super) start: i64,
    pub(super) end: i64,
    leader: i32,
    epoch: i32,
    replicas: BTreeMap<i32, Records>,
}

impl Contents {
    pub(super) fn records(&self) -> &Records {
        &self.replicas[&self.leader]
    }
}

pub(super) async fn read_all(client: &mut Client) -> Vec<Contents> {
    let mut all = Vec::new();
    for id in client.shared.all() {
        all.push(loop {
            client.refresh().await;
            match read_partition(client, id).await {
                Ok(contents) => break contents,
                Err(error) => client.failed(format!("{}: {error}", client.shared.partition(id))),
            }
        });
    }
    all
}

pub(super) fn check(ledger: &mut Ledger, all: &[Contents]) {
    for (id, contents) in all.iter().enumerate() {
        check_replicas(ledger, id, contents);
        check_provisional_writes(ledger, id, contents);
    }
    let report = chaos_checker::check(&history(ledger, all), Rules::IDEMPOTENT);
    // A short run need not compact every replica.
    if let Some(anomaly) = report
        .anomalies
        .iter()
        .find(|anomaly| !matches!(anomaly, Anomaly::NotCompacted { .. }))
    {
        let names: Vec<_> = ledger
            .logs
            .iter()
            .enumerate()
            .map(|(id, log)| format!("{id} is {log}"))
            .collect();
        fail(
            anomaly.kind(),
            format!("{anomaly} (partition {})", names.join(", ")),
        );
    }
    if report.keys.sent > 0 {
        ledger.count("tombstones removed", report.keys.tombstones_gone);
    }
}

async fn read_partition(client: &mut Client, id: PartitionId) -> anyhow::Result<Contents> {
    let named = |error: ErrorCode| anyhow::anyhow!("{error}");
    let route = client.routes[id].clone();
    let start = offsets::log_start(client, id).await.map_err(named)?;
    retention::ensure_applied(&client.ledger(), id, start)?;
    let end = offsets::high_watermark(client, id).await.map_err(named)?;
    let stable = offsets::list(client, id, offsets::LATEST, Isolation::Committed)
        .await
        .map_err(named)?;
    anyhow::ensure!(stable >= end, "the transaction at offset {stable} is still open");
    let mut replicas = BTreeMap::new();
    for broker in route.replicas {
        let mut records = read_replica(client, id, broker, start, end).await?;
        // The log cleaner may remove a value after it was read, and then its tombstone before that is read.
        while client.shared.partition(id).kind == TopicKind::Compacted {
            let earlier =
                std::mem::replace(&mut records, read_replica(client, id, broker, start, end).await?);
            if earlier == records {
                break;
            }
        }
        replicas.insert(broker, records);
    }
    Ok(Contents {
        start,
        end,
        leader: route.leader,
        epoch: route.epoch,
        replicas,
    })
}

async fn read_replica(
    client: &mut Client,
    id: PartitionId,
    broker: i32,
    mut from: i64,
    end: i64,
) -> anyhow::Result<Records> {
    let mut records = Records::new();
    while from < end {
        let mut results = consumer::fetch(
            client,
            broker,
            &BTreeMap::from([(id, from)]),
            Isolation::Committed,
            4 << 20,
        )
        .await;
        match results.remove(&id).expect("each position has a result") {
            Ok(fetched) if fetched.next > from => {
                records.extend(fetched.records.into_iter().filter(|&(offset, _)| offset < end));
                from = fetched.next;
            }
            other => anyhow::bail!(
                "broker {broker} returns {other:?} at offset {from}, below the high watermark {end}"
            ),
        }
    }
    Ok(records)
}

/// Checks that all replicas have the same records. `chaos-checker` compares those of a compacted topic by key.
fn check_replicas(ledger: &Ledger, id: PartitionId, contents: &Contents) {
    let (log, expected) = (&ledger.logs[id], contents.records());
    if let Some((offset, item)) = log
        .items
        .range(contents.end..)
        .find(|(_, item)| matches!(item, Item::Record(value) if ledger.writes[*value].acknowledged))
    {
        fail(
            "lost-write",
            format!(
                "{log} ends at offset {}, but {item:?} was acknowledged at {offset}",
                contents.end
            ),
        );
    }
    for (broker, records) in &contents.replicas {
        if log.kind != TopicKind::Compacted && records != expected {
            let at = records.iter().zip(expected).take_while(|(a, b)| a == b).count();
            let (theirs, leaders) = (records.get(at), expected.get(at));
            fail(
                "replicas-differ",
                format!(
                    "{log}: broker {broker} has the offset and value {theirs:?}, and the leader {leaders:?}"
                ),
            );
        }
    }
}

/// Checks that a write with `acks=1`, or one that was not synced, is lost only in a failover, and never moves.
fn check_provisional_writes(ledger: &Ledger, id: PartitionId, contents: &Contents) {
    let log = &ledger.logs[id];
    let offsets: BTreeMap<_, _> = contents
        .records()
        .iter()
        .map(|&(offset, value)| (value, offset))
        .collect();
    for (value, write) in ledger
        .writes
        .iter()
        .enumerate()
        .filter(|(_, write)| write.partition == id)
    {
        let Some((offset, epoch)) = write.provisional else {
            continue;
        };
        let what = format_args!("{log}: value {value} was acknowledged at offset {offset}");
        match offsets.get(&value) {
            Some(&found) if found != offset => {
                fail("inconsistent-offsets", format!("{what}, and is at {found}"))
            }
            None if epoch == contents.epoch && offset < contents.end => {
                fail("lost-write", format!("{what}, and epoch {epoch} is the last"))
            }
            _ => {}
        }
    }
}

/// The history for `chaos-checker`. It omits the records that were deleted on request.
fn history(ledger: &Ledger, all: &[Contents]) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut add = |process, event| {
        entries.push(Entry {
            at_ms: 0,
            process,
            event,
        });
    };
    for (number, write) in ledger.writes.iter().enumerate() {
        if write
            .offset
            .is_some_and(|offset| offset < all[write.partition].start)
        {
            continue;
        }
        let (partition, value, key) = (write.partition as i32, number as u64, write.key);
        let outcome = match ledger.is_committed(number) {
            Some(false) => Outcome::Refused {
                error: ABORTED.to_owned(),
            },
            Some(true) if write.acknowledged => Outcome::Acknowledged { offset: write.offset },
            _ => Outcome::Unknown { error: String::new() },
        };
        if ledger.logs[write.partition].kind == TopicKind::Compacted {
            add(
                write.process,
                Event::KeyInvoked {
                    partition,
                    key,
                    version: value,
                    tombstone: write.size.is_none(),
                },
            );
            add(
                write.process,
                Event::KeyAnswered {
                    partition,
                    key,
                    version: value,
                    outcome,
                },
            );
        } else {
            add(write.process, Event::Invoked { partition, value });
            add(
                write.process,
                Event::Answered {
                    partition,
                    value,
                    outcome,
                },
            );
        }
    }
    for ((partition, contents), log) in (0..).zip(all).zip(&ledger.logs) {
        let leaders = contents.records();
        if log.kind != TopicKind::Compacted {
            let records = leaders
                .iter()
                .map(|&(offset, value)| (offset, value as u64))
                .collect();
            add(u32::MAX, Event::FinalRead { partition, records });
            continue;
        }
        let replicas = contents
            .replicas
            .iter()
            .map(|(&broker, records)| (Holder::Replica(broker as u32), records));
        for (holder, records) in replicas.chain([(Holder::Clients, leaders)]) {
            let records = records.iter().map(|&(offset, value)| {
                let write = &ledger.writes[value];
                KeyRecord {
                    offset,
                    key: write.key,
                    version: value as u64,
                    tombstone: write.size.is_none(),
                }
            });
            add(
                u32::MAX,
                Event::KeysAtTheEnd {
                    partition,
                    holder,
                    records: records.collect(),
                },
            );
        }
    }
    entries
}
