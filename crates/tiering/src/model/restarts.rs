//! Clusters that return at another address, or from an old snapshot of their disks.

use std::time::Duration;

use metadata::{ConfigResource, records};
use protocol::Offset;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{
    RemoveTopicRecord, RestoreTieredTopic, TierBrokerDisk, TierClaimMode, TierStateRecord,
};
use tokio::time::{Instant, sleep};

use super::simulate;
use super::site::{Disks, INTERVAL, Site, SiteLog, check_store};
use super::world::{LEADER, World};
use crate::archiver::PartitionArchiver;
use crate::backup::{Backups, cluster_directory, compaction_limit};
use crate::context::{ObjectSizes, TaskError};
use crate::housekeeping::{Purger, StoreCheck};
use crate::ownership::{FIRST_LISTING_WAIT, Relation, await_first_listing, check_partition};
use crate::plan::Urgency;

/// Long enough for the wait of a moved cluster, its first renewals, and any upload or purge.
const SETTLED: Duration = INTERVAL.saturating_mul(30);

fn append(disks: &mut Disks, key: u8) {
    let epoch = disks.epoch(0);
    disks.replicas[0].records.append(None, &[key], 1, epoch);
}

/// A cluster that has uploaded one record of partition 0, and has stopped.
async fn stopped_cluster() -> (World, Disks) {
    let world = World::new(0);
    let mut disks = Disks::formatted(&world);
    world.lock().has_faults = false;
    disks.create_topic(&[("retention.ms", "-1")], &RestoreTieredTopic::default());
    disks.is_leading = true;
    append(&mut disks, 1);
    let disks = run(&world, disks).await;
    assert_eq!(disks.pointer(0).end(), Offset(1));
    (world, disks)
}

async fn run(world: &World, disks: Disks) -> Disks {
    let mut site = Site::start(world, disks);
    sleep(SETTLED).await;
    site.stop().await
}

async fn idle(world: &World, disks: Disks) -> Site {
    let site = Site::idle(world, disks, ObjectSizes::default());
    check_store(&site.tier, &mut StoreCheck::default()).await;
    site
}

fn count(world: &World, part: &str) -> usize {
    world
        .lock()
        .objects
        .keys()
        .filter(|key| key.contains(part))
        .count()
}

fn set_strict(disks: &mut Disks, value: &str) {
    let (resource, key) = (ConfigResource::ClusterDefault, "ottla.tier.ownership.strict");
    disks.commit(&[records::config_record(&resource, key, Some(value))]);
}

fn delete_topic(disks: &mut Disks) {
    let topic_id = disks.topic.to_vec().into();
    disks.commit(&[records::record(Record::RemoveTopic(RemoveTopicRecord {
        topic_id,
    }))]);
}

#[test]
fn only_the_strict_guard_stops_the_deletions_of_a_moved_cluster() {
    for (is_upgraded, setting, is_purged) in [
        (false, None, true),
        (false, Some("true"), false),
        (true, None, false),
        (true, Some("false"), true),
    ] {
        simulate(async {
            let (world, mut disks) = stopped_cluster().await;
            if is_upgraded {
                let mut state = TierStateRecord::clone(&disks.image.tiering.state);
                state.owner.as_mut().unwrap().is_lenient_by_default = false;
                disks.commit(&[records::record(Record::TierState(state))]);
            }
            if let Some(value) = setting {
                set_strict(&mut disks, value);
            }
            disks.move_to("second:1");
            delete_topic(&mut disks);
            let site = idle(&world, run(&world, disks).await).await;
            let waiting = Purger::default().count_unpurged(&site.tier).await.unwrap();
            let found = (count(&world, ".segment") == 0, waiting == 0);
            assert_eq!(found, (is_purged, is_purged), "{is_upgraded} {setting:?}");
        });
    }
}

fn report_inode(disks: &mut Disks, inode: u32) {
    let mut state = TierStateRecord::clone(&disks.image.tiering.state);
    state.disks = vec![TierBrokerDisk {
        broker_id: LEADER.get(),
        broker_epoch: 1,
        directory: 1,
        inode,
        mount: rand::random(),
    }];
    disks.commit(&[records::record(Record::TierState(state))]);
}

#[test]
fn copied_disks_at_new_addresses_delete_nothing_until_a_claim() {
    for (address, inode, is_copy) in [
        ("second:1", 2, true),
        ("second:1", 1, false),
        ("first:1", 2, false),
    ] {
        simulate(async {
            let (world, mut disks) = stopped_cluster().await;
            report_inode(&mut disks, 1);
            let mut disks = run(&world, disks).await;
            disks.move_to(address);
            report_inode(&mut disks, inode);
            delete_topic(&mut disks);
            // In its second run, the cluster has the addresses and disks of its last renewal.
            let disks = run(&world, run(&world, disks).await).await;
            assert_eq!(
                count(&world, ".segment"),
                usize::from(is_copy),
                "{address} {inode}"
            );
            let site = idle(&world, disks).await;
            Backups(&site.tier)
                .claim(TierClaimMode::KeepUploads, &[])
                .await
                .unwrap();
            run(&world, site.snapshot()).await;
            assert_eq!(count(&world, ".segment"), 0);
        });
    }
}

/// Starts a broker as far as its first listing. Returns its disks, whether partition 0 rejects writes then, and whether it
/// has waited until the deadline.
async fn first_listing(world: &World, disks: Disks) -> (Disks, bool, bool) {
    let (tp, began) = (disks.tp(0), Instant::now());
    let site = Site::idle(world, disks, ObjectSizes::default());
    let conflicts = &site.tier.configured_store().unwrap().reader.conflicts;
    conflicts.set_starting(true);
    assert!(conflicts.rejects_writes(tp));
    await_first_listing(&site.tier).await;
    assert!(began.elapsed() < FIRST_LISTING_WAIT + Duration::from_secs(1));
    (
        site.snapshot(),
        conflicts.rejects_writes(tp),
        began.elapsed() >= FIRST_LISTING_WAIT,
    )
}

#[test]
fn a_start_waits_for_the_first_listing_and_remembers_a_rival_without_the_store() {
    simulate(async {
        let (world, snapshot) = stopped_cluster().await;
        let original = run(&world, snapshot.clone()).await;
        assert!(matches!(
            first_listing(&world, original.clone()).await,
            (_, false, false)
        ));
        let (snapshot, is_rejecting, is_late) = first_listing(&world, snapshot).await;
        assert!(is_rejecting && !is_late);

        let unmounted = World::new(0);
        unmounted.lock().has_faults = false;
        assert!(matches!(
            first_listing(&unmounted, original).await,
            (_, false, true)
        ));
        assert!(matches!(
            first_listing(&unmounted, snapshot.clone()).await,
            (_, true, true)
        ));

        let site = idle(&world, snapshot).await;
        Backups(&site.tier)
            .claim(TierClaimMode::KeepUploads, &[])
            .await
            .unwrap();
        assert!(matches!(
            first_listing(&unmounted, site.snapshot()).await,
            (_, false, true)
        ));
    });
}

#[test]
fn a_clone_that_starts_with_its_original_deletes_nothing() {
    simulate(async {
        let (world, disks) = stopped_cluster().await;
        let mut copied = disks.clone();
        copied.move_to("staging:1");
        delete_topic(&mut copied);
        let mut clone = Site::start(&world, copied);
        sleep(INTERVAL * 3).await;
        run(&world, disks).await;
        clone.stop().await;
        assert_eq!(count(&world, ".segment"), 1);
    });
}

#[test]
fn a_long_wait_for_a_claim_holds_back_no_compaction_and_slows_no_start() {
    simulate(async {
        let (world, mut disks) = stopped_cluster().await;
        set_strict(&mut disks, "true");
        disks.move_to("second:1");
        let cuts = format!("{}/backup/cuts", cluster_directory(&disks.image));
        {
            let mut state = world.lock();
            let (_, (first, _)) = state
                .objects
                .iter()
                .find(|(key, _)| key.starts_with(&cuts))
                .unwrap();
            let first = first.clone();
            for version in 1..=1000 {
                state.write(&format!("{cuts}/{version:020}.backup"), first.clone());
            }
        }
        let (before, mut site) = (count(&world, &cuts), Site::start(&world, disks));
        for _ in 0..30 {
            append(&mut site.disks.lock(), 2);
            sleep(INTERVAL).await;
        }
        sleep(SETTLED).await;
        let site = idle(&world, site.stop().await).await;
        assert_eq!(count(&world, &cuts), before + 1);
        let (disks, began) = (site.snapshot(), Instant::now());
        let store = site.tier.configured_store().unwrap();
        let limit = compaction_limit(store, &disks.image, disks.tp(0), INTERVAL).await;
        assert_eq!(limit, Ok(Some(31)));
        assert!(
            began.elapsed() < Duration::from_secs(1),
            "a request takes up to 200 ms"
        );

        let (mut archiver, log) = (
            PartitionArchiver::new(disks.tp(0)),
            SiteLog(site.disks.clone(), 0),
        );
        archiver.run(&site.tier, &log, Urgency::default()).await.unwrap();
        assert!(
            archiver.awaiting_claim_bytes() > 0,
            "the replaced manifests are counted"
        );
    });
}

#[test]
fn a_snapshot_accepts_no_writes_where_it_is_behind_and_a_claim_marks_its_other_records() {
    simulate(async {
        let (world, mut snapshot) = stopped_cluster().await;
        append(&mut snapshot, 2);
        let mut original = snapshot.clone();
        append(&mut original, 3);
        append(&mut original, 4);
        run(&world, original).await;
        append(&mut snapshot, 5);
        let (site, [first, second]) = (
            idle(&world, snapshot.clone()).await,
            [0, 1].map(|index| snapshot.tp(index)),
        );
        let conflicts = &site.tier.configured_store().unwrap().reader.conflicts;
        assert!(conflicts.rejects_writes(first) && conflicts.rejects_writes(second));
        for (index, tp) in [first, second].into_iter().enumerate() {
            check_partition(&site.tier, tp, &SiteLog(site.disks.clone(), index))
                .await
                .unwrap();
        }
        let behind = Relation::Behind {
            stored_end: Offset(4),
            diverging: Offset(2),
        };
        assert_eq!(conflicts.relation(first), behind);
        assert!(conflicts.rejects_writes(first) && !conflicts.rejects_writes(second));

        // Without the leader's report, all records after the known uploads are set aside.
        Backups(&site.tier)
            .claim(TierClaimMode::KeepUploads, &[])
            .await
            .unwrap();
        let pointer = site.snapshot().pointer(0);
        let found =
            [(0, 1), (0, 3), (4, 9)].map(|(start, end)| pointer.superseded_from(Offset(start), Offset(end)));
        assert_eq!(found, [None, Some(Offset(1)), None]);
        assert!(!conflicts.rejects_writes(first));
    });
}

#[test]
fn records_that_differ_from_the_uploaded_ones_are_not_evicted() {
    simulate(async {
        let (world, mut disks) = stopped_cluster().await;
        let mut other = disks.clone();
        append(&mut other, 2);
        append(&mut disks, 3);
        disks.image = run(&world, other).await.image;
        let site = idle(&world, disks.clone()).await;
        let (mut archiver, log) = (
            PartitionArchiver::new(disks.tp(0)),
            SiteLog(site.disks.clone(), 0),
        );
        let urgency = Urgency {
            flush: false,
            low_space: true,
        };
        for _ in 0..3 {
            archiver.run(&site.tier, &log, urgency).await.unwrap();
        }
        assert_eq!(site.snapshot().replicas[0].start, Offset(1));
        let failure = archiver.eviction_failure.unwrap();
        assert_eq!(failure.error, TaskError::OtherRecords(Offset(1)));
    });
}
