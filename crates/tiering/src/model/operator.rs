//! A seeded model of an operator who clones, rehearses, restores, adopts, recovers the quorum, loses objects, empties the bucket and
//! repeats commands, in random order.
//!
//! One cluster at a time is production. It must keep every record of which a copy has survived, whatever the other clusters do,
//! and each restore must have every transaction in both partitions or in neither.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use metadata::tiering::TierPointer;
use metadata::{QuorumRecoveryHistoryEntry, mirrors, records};
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{RemoveTopicRecord, RestoreTieredTopic, RestoreTopicRequest, TierClaimMode};
use protocol::{LeaderEpoch, Offset, ProducerId};
use replication::{RemoteLogReader, TieredOutcomes};
use storage::{ReadCommittedResult, ReadRequest};
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::faulty::FaultyBucket;
use super::log::ProducedRecords;
use super::simulate;
use super::site::{Disks, INTERVAL, PARTITIONS, Replica, Site, TOPIC};
use super::world::World;
use crate::backup::{Backups, cluster_directory};
use crate::reader::RemoteReader;
use crate::safeguard::{DISABLED, Safeguard};

const CONFIGS: [(&str, &str); 2] = [("retention.ms", "-1"), ("local.retention.bytes", "1200")];
const ACTIONS: usize = 10;

/// A violated rule.
type Verdict<T = ()> = Result<T, String>;

struct Operator {
    world: World,
    production: Site,
    others: Vec<Site>,
    /// An earlier state of production's disks.
    snapshot: Disks,
    /// The offsets below which records were only in a bucket that has been emptied.
    given_up: [Offset; 2],
    /// The number of the last transaction, which is the timestamp of its batches.
    serial: i64,
    /// The last transaction that may have lost a part to an emptied bucket or to a quorum recovery.
    last_damaged: i64,
}

fn delete_topic(site: &Site) {
    let mut disks = site.disks.lock();
    let topic_id = disks.topic.to_vec().into();
    disks.commit(&[records::record(Record::RemoveTopic(RemoveTopicRecord {
        topic_id,
    }))]);
}

impl Operator {
    fn reader(&self) -> RemoteReader {
        RemoteReader::new(
            Arc::new(FaultyBucket(self.world.clone())),
            64 << 20,
            Handle::current(),
        )
    }

    /// Reads the remote records below `until` without a warm cache.
    async fn read(&self, site: &Site, index: usize, until: Offset) -> Verdict<Vec<ReadCommittedResult>> {
        let (reader, mut reads) = (self.reader(), Vec::new());
        let mut from = site.disks.lock().pointer(index).log_start;
        while from < until {
            let pointer = site.disks.lock().pointer(index);
            reader.download(pointer.clone(), from).await;
            let request = ReadRequest {
                from,
                upper: until,
                max_bytes: 1 << 20,
                min_one_batch: true,
            };
            match reader.read_cached(&pointer, request) {
                Some(Ok(found)) if found.read.first == Some(from) => {
                    from = found.read.next_offset;
                    reads.push(found);
                }
                _ => {
                    return Err(format!(
                        "offset {from} of partition {index} is lost: {:?}",
                        reader.recent_damage()
                    ));
                }
            }
        }
        Ok(reads)
    }

    async fn check_production(&self) -> Verdict {
        for index in PARTITIONS {
            let disks = self.production.snapshot();
            if disks.pointer(index).log_start > self.given_up[index] {
                return Err(format!(
                    "records of partition {index} are lost, although the broker had them"
                ));
            }
            let Replica { records, start } = &disks.replicas[index];
            for found in self.read(&self.production, index, *start).await? {
                records.check_read(found.read.first.unwrap()..found.read.next_offset, &found, false);
            }
        }
        Ok(())
    }

    /// Lets the replicas lead as `replication` does: one that lacks uploaded records continues after them.
    async fn lead(&self, site: &Site) -> Verdict {
        for index in PARTITIONS {
            let disks = site.snapshot();
            let (pointer, mut replica): (TierPointer, _) =
                (disks.pointer(index), disks.replicas[index].clone());
            let mut outcomes = TieredOutcomes::default();
            if pointer.has_remote_records() {
                outcomes = self
                    .reader()
                    .outcomes_at_end(&pointer)
                    .await
                    .map_err(|error| error.to_string())?;
            }
            if replica.records.end() < pointer.evictable_below() {
                let reads = self.read(site, index, pointer.end()).await?;
                let batches: Vec<u8> = reads.iter().flat_map(|found| found.read.bytes.to_vec()).collect();
                replica = Replica {
                    records: ProducedRecords::replayed(pointer.log_start, &batches),
                    start: pointer.evictable_below(),
                };
            }
            for producer in 0..2 {
                let known = replica.records.producers().get(ProducerId(producer));
                if known
                    .and_then(storage::ProducerEntry::transaction_start)
                    .is_some_and(|first| first < pointer.end())
                {
                    let commits = !outcomes.aborted.contains(&ProducerId(producer));
                    replica
                        .records
                        .end_transaction(producer, commits, 0, disks.epoch(index));
                }
            }
            site.disks.lock().replicas[index] = replica;
        }
        site.disks.lock().is_leading = true;
        Ok(())
    }

    /// Writes to both partitions in a producer's transaction, or with an outcome, ends it.
    fn transact(&mut self, producer: i64, commits: Option<bool>) {
        self.serial += 1;
        let mut disks = self.production.disks.lock();
        for index in PARTITIONS {
            let epoch = disks.epoch(index);
            let records = &mut disks.replicas[index].records;
            match commits {
                None => records.append(Some(producer), &[1], self.serial, epoch),
                Some(commits) => records.end_transaction(producer, commits, 0, epoch),
            }
        }
    }

    async fn produce(&mut self) {
        for _ in 0..8 + self.world.below(8) {
            let commits = self.world.chance(50).then(|| self.world.chance(80));
            self.transact(self.world.below(2) as i64, commits);
            sleep(Duration::from_millis(self.world.below(3000))).await;
        }
    }

    /// Waits until production has uploaded everything and has backed that up.
    async fn settle(&mut self) -> Verdict {
        for producer in 0..2 {
            self.transact(producer, Some(true));
        }
        for _ in 0..100 {
            sleep(INTERVAL).await;
            let disks = self.production.snapshot();
            if PARTITIONS
                .iter()
                .all(|&index| disks.pointer(index).end() == disks.replicas[index].records.end())
            {
                sleep(INTERVAL * 4).await;
                self.snapshot = self.production.snapshot();
                return Ok(());
            }
        }
        Err("production no longer uploads".to_owned())
    }

    /// Restores production's backup into a new cluster.
    async fn restore(&self) -> Verdict<Site> {
        let (site, source) = (
            Site::start(&self.world, Disks::formatted(&self.world)),
            self.production.snapshot(),
        );
        sleep(INTERVAL).await;
        let request = RestoreTopicRequest {
            source: cluster_directory(&source.image),
            topic: TOPIC.to_owned(),
            ..RestoreTopicRequest::default()
        };
        let restore = Backups(&site.tier)
            .prepare_restore(&request)
            .await
            .map_err(|error| error.to_string())?;
        if let Some(warning) = restore.response.warnings.first() {
            return Err(format!("the restore is incomplete: {warning}"));
        }
        site.disks.lock().create_topic(&CONFIGS, &restore.change);
        self.lead(&site).await?;
        let restored = site.snapshot();
        check_uploads_kept(&source, &restored)?;
        let [first, second] = restored.replicas.map(|Replica { records, .. }| {
            let headers = records
                .within(Offset::ZERO..records.end())
                .iter()
                .map(|(header, _)| header);
            let committed = headers
                .filter(|header| header.max_timestamp > self.last_damaged && !records.is_aborted(header));
            committed
                .map(|header| header.max_timestamp)
                .collect::<BTreeSet<_>>()
        });
        match first.symmetric_difference(&second).next() {
            Some(half) => Err(format!("half of the transaction with write {half} is restored")),
            None => Ok(site),
        }
    }

    /// Starts a copy of some disks beside production, and deletes its topic.
    async fn run_copy(&mut self, disks: Disks) {
        let copy = Site::start(&self.world, disks);
        delete_topic(&copy);
        sleep(INTERVAL * 8).await;
        self.others.push(copy);
    }

    async fn clone_disks(&mut self) {
        // Only its address tells the clone of a current snapshot from the original.
        let mut disks = self.snapshot.clone();
        if self.world.chance(50)
            || disks.image.tiering.state == self.production.snapshot().image.tiering.state
        {
            disks = self.production.snapshot();
            disks.move_to("staging:1");
        }
        self.run_copy(disks).await;
        // It is refused, because production runs.
        let _ = Backups(&self.others.last().unwrap().tier)
            .claim(TierClaimMode::KeepUploads, &[])
            .await;
    }

    async fn rehearse(&mut self) -> Verdict {
        let drill = self.restore().await?;
        for _ in 0..=self.world.below(2) {
            let _ = Backups(&drill.tier).adopt(&adoption(true)).await;
        }
        delete_topic(&drill);
        sleep(INTERVAL * 8).await;
        self.others.push(drill);
        Ok(())
    }

    async fn lose_all_disks(&mut self) -> Verdict {
        let old = self.production.stop().await;
        self.production = self.restore().await?;
        for _ in 0..=self.world.below(2) {
            Backups(&self.production.tier)
                .adopt(&adoption(false))
                .await
                .map_err(|error| error.to_string())?;
        }
        if self.world.chance(50) {
            self.run_copy(old).await;
        }
        self.settle().await
    }

    /// Recovers the quorum from a broker that has only the snapshot's metadata and records.
    async fn recover_quorum(&mut self) -> Verdict {
        let (lost, mut disks) = (self.production.stop().await, self.snapshot.clone());
        let raised = PARTITIONS.map(|index| {
            mirrors::leader_epoch_record(disks.tp(index), LeaderEpoch(lost.epoch(index).get() + 100))
        });
        disks.commit(&raised);
        let (image, start) = (
            Arc::make_mut(&mut disks.image),
            Offset(lost.image.offset.unwrap().get() + 1000),
        );
        let base = image.offset.replace(start).unwrap();
        image.recoveries.push(QuorumRecoveryHistoryEntry {
            base,
            base_epoch: LeaderEpoch(0),
            start,
            time_ms: self.world.now(),
        });
        disks.is_leading = false;
        self.production = Site::start(&self.world, disks);
        sleep(INTERVAL * 2).await;
        check_uploads_kept(&lost, &self.production.snapshot())?;
        self.lead(&self.production).await?;
        self.last_damaged = self.serial;
        self.settle().await
    }

    /// Deletes or damages a segment whose records the broker still has.
    async fn lose_object(&mut self) -> Verdict {
        self.settle().await?;
        let (disks, reader) = (self.production.snapshot(), self.reader());
        let manifest = reader
            .manifest(&disks.pointer(0).manifest.unwrap())
            .await
            .map_err(|error| error.to_string())?;
        let start = self.production.snapshot().replicas[0].start;
        if let Some(last) = manifest
            .0
            .segments
            .last()
            .filter(|last| last.base_offset >= start.get())
        {
            let mut state = self.world.lock();
            if let Some((bytes, _)) = state.objects.remove(&last.key)
                && state.below(2) == 0
            {
                let mut damaged = bytes.to_vec();
                damaged[30] ^= 1;
                state.write(&last.key, damaged.into());
            }
        }
        // Local retention must reach the object before a restore needs it.
        for _ in 0..3 {
            self.produce().await;
        }
        self.settle().await
    }

    async fn empty_bucket(&mut self) -> Verdict {
        self.world.lock().objects.clear();
        self.given_up = self.production.snapshot().replicas.map(|replica| replica.start);
        self.last_damaged = self.serial;
        self.produce().await;
        for _ in 0..=self.world.below(2) {
            Backups(&self.production.tier)
                .claim(TierClaimMode::ReplaceStore, &[])
                .await
                .map_err(|error| error.to_string())?;
        }
        self.settle().await
    }
}

fn check_uploads_kept(before: &Disks, after: &Disks) -> Verdict {
    for index in PARTITIONS {
        let (uploaded, known) = (before.pointer(index).end(), after.pointer(index).end());
        if known < uploaded {
            return Err(format!(
                "the uploaded offsets {known} to {uploaded} of partition {index} are forgotten"
            ));
        }
    }
    Ok(())
}

async fn run_seed(seed: u64) -> Verdict {
    let world = World::new(seed);
    let mut disks = Disks::formatted(&world);
    world.lock().has_faults = false;
    disks.create_topic(&CONFIGS, &RestoreTieredTopic::default());
    disks.is_leading = true;
    let mut operator = Operator {
        production: Site::start(&world, disks.clone()),
        world,
        others: Vec::new(),
        snapshot: disks,
        given_up: [Offset::ZERO; 2],
        serial: 0,
        last_damaged: 0,
    };
    operator.settle().await?;
    for _ in 0..ACTIONS {
        operator.produce().await;
        let (action, result) = match operator.world.below(7) {
            0 => {
                operator.clone_disks().await;
                ("a clone", Ok(()))
            }
            1 => ("a rehearsal", operator.rehearse().await),
            2 | 3 => ("the loss of all disks", operator.lose_all_disks().await),
            4 => ("a quorum recovery", operator.recover_quorum().await),
            5 => ("the loss of an object", operator.lose_object().await),
            _ => ("emptying the bucket", operator.empty_bucket().await),
        };
        let result = match result {
            Ok(()) => operator.check_production().await,
            failed => failed,
        };
        result.map_err(|why| format!("seed {seed}, after {action}: {why}"))?;
        if !operator.others.is_empty() && operator.world.chance(50) {
            operator.others.remove(0).stop().await;
        }
    }
    for site in operator.others.iter_mut().chain([&mut operator.production]) {
        site.stop().await;
    }
    Ok(())
}

#[test]
fn production_keeps_its_records_whatever_the_operator_does() {
    let seeds = std::env::var("OTTLA_MODEL_SEEDS").map_or(8, |seeds| seeds.parse().unwrap());
    let violations: Vec<_> = (0..seeds)
        .filter_map(|seed| simulate(run_seed(seed)).err())
        .collect();
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn the_model_fails_without_each_safeguard() {
    for (safeguard, symptom) in [
        (Safeguard::VerifiedEviction, "lost"),
        (Safeguard::Ownership, "lost"),
        (Safeguard::CatchUp, "forgotten"),
        (Safeguard::ConsistentCut, "half of the transaction"),
    ] {
        DISABLED.set(Some(safeguard));
        let mut violations = (0..32).filter_map(|seed| simulate(run_seed(seed)).err());
        let violation = violations.find(|violation| violation.contains(symptom));
        DISABLED.set(None);
        println!("without {safeguard:?}: {}", violation.expect("a seed fails"));
    }
}

fn adoption(ignore_newer_uploads: bool) -> protocol::grpc::v1::AdoptTieredObjectsRequest {
    protocol::grpc::v1::AdoptTieredObjectsRequest {
        topic: TOPIC.to_owned(),
        abandon_other_restores: true,
        more_topics: Vec::new(),
        ignore_newer_uploads,
    }
}
