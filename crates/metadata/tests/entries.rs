//! Tests for which entries take effect: those with the current leadership claim id and no sequence gap, except for
//! records that contradict the image.

use metadata::{
    AppliedEntry, ApplyError, ClusterImage, MetadataLogIdentity, SnapshotReader, delta::ImageDelta, records,
    snapshot_entries,
};
use proptest::prelude::*;
use protocol::features::{METADATA_VERSION, SUPPORTED};
use protocol::grpc::v1::{
    BeginTransactionRecord, BrokerChangeRecord, EndTransactionRecord, FeatureRecord, MetadataEntry,
    MetadataRecord, RemoveTopicRecord, metadata_record::Record,
};
use protocol::{ClaimId, ClusterId, LeaderEpoch, LineageId, Offset, TopicId, TopicName};

const EPOCH: LeaderEpoch = LeaderEpoch(1);

fn claim(id: u8) -> ClaimId {
    ClaimId::from_slice(&[id; 16]).expect("16 bytes")
}

fn topic(name: &str) -> MetadataRecord {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    let id = TopicId::from_slice(&id).expect("16 bytes");
    records::topic_record(id, &TopicName::new(name).expect("valid"))
}

fn remove(name: &str) -> MetadataRecord {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    records::record(Record::RemoveTopic(RemoveTopicRecord {
        topic_id: id.to_vec().into(),
    }))
}

fn begin() -> MetadataRecord {
    records::record(Record::BeginTransaction(BeginTransactionRecord::default()))
}

fn end() -> MetadataRecord {
    records::record(Record::EndTransaction(EndTransactionRecord {}))
}

fn numbered(sequence: u64, records: Vec<MetadataRecord>) -> MetadataEntry {
    MetadataEntry {
        sequence,
        ..records::entry(claim(1), records)
    }
}

/// An image of claim 1 at offset 0.
fn claimed() -> ClusterImage {
    next(&ClusterImage::default(), &records::claim_entry(claim(1))).image
}

fn next(image: &ClusterImage, entry: &MetadataEntry) -> AppliedEntry {
    let offset = image.offset.map_or(Offset::ZERO, Offset::next);
    image.fold(offset, EPOCH, Some(entry)).expect("can be read")
}

fn names(image: &ClusterImage) -> Vec<String> {
    image.topic_ids.keys().map(ToString::to_string).collect()
}

fn rebuilt(image: &ClusterImage) -> ClusterImage {
    let (header, entries) = snapshot_entries(image);
    let mut reader = SnapshotReader::new(&header).expect("our own header");
    for entry in entries {
        reader.entry(&entry).expect("our own entry");
    }
    reader.finish()
}

#[test]
fn entries_after_a_sequence_gap_are_ignored_until_the_next_claim() {
    let image = next(&claimed(), &numbered(1, vec![topic("a")])).image;
    // "Create b" (2) was rejected by Raft, and "delete b" was built on it.
    let image = next(&image, &numbered(3, vec![remove("b"), topic("c")])).image;
    let image = next(&rebuilt(&image), &numbered(4, vec![topic("d")])).image;
    assert_eq!((names(&image), image.claim_sequence), (vec!["a".to_owned()], 1));
    assert_eq!(image.offset, Some(Offset(3)));

    let image = next(&image, &records::claim_entry(claim(2))).image;
    let again = MetadataEntry {
        claim_id: claim(2).to_vec().into(),
        ..numbered(1, vec![topic("e")])
    };
    assert_eq!(names(&next(&image, &again).image), ["a", "e"]);
}

#[test]
fn sequence_numbers_are_required_once_they_have_started() {
    let image = next(&claimed(), &numbered(0, vec![topic("a")])).image;
    let image = next(&image, &numbered(0, vec![topic("b")])).image;
    let image = next(&image, &numbered(1, vec![topic("c")])).image;
    let image = next(&image, &numbered(0, vec![topic("d")])).image;
    assert_eq!(names(&image), ["a", "b", "c"]);
}

proptest! {
    /// Whichever proposals are rejected, the image contains exactly those before the first rejected one.
    #[test]
    fn only_a_gapless_prefix_of_entries_takes_effect(refused in prop::collection::vec(any::<bool>(), 1..20)) {
        let whole = refused.iter().take_while(|refused| !**refused).count();
        let mut image = claimed();
        for (i, _) in refused.iter().enumerate().filter(|(_, refused)| !**refused) {
            image = next(&image, &numbered(i as u64 + 1, vec![topic(&format!("t{i:02}"))])).image;
        }
        let expected: Vec<String> = (0..whole).map(|i| format!("t{i:02}")).collect();
        prop_assert_eq!(names(&image), expected);
    }
}

#[test]
fn only_the_contradictory_record_is_skipped_and_reported() {
    let entry = records::entry(claim(1), vec![topic("a"), remove("lost"), topic("a"), topic("b")]);
    let AppliedEntry {
        image,
        contradictions,
    } = next(&claimed(), &entry);
    assert_eq!(names(&image), ["a", "b"]);
    assert_eq!(contradictions.len(), 2);
    assert!(
        contradictions[0].ends_with("does not exist"),
        "{contradictions:?}"
    );
    assert!(
        contradictions[1].ends_with("already exists"),
        "{contradictions:?}"
    );
    // A controller must not produce such a record.
    assert!(claimed().speculate(&[remove("lost")]).is_err());
}

#[test]
fn contradictions_in_a_transaction_are_skipped_individually() {
    let open = next(
        &claimed(),
        &records::entry(claim(1), vec![begin(), topic("a"), remove("lost")]),
    );
    assert_eq!(open.contradictions, Vec::<String>::new());
    let whole = next(&open.image, &records::entry(claim(1), vec![topic("b"), end()]));
    assert_eq!(names(&whole.image), ["a", "b"]);
    assert_eq!(whole.contradictions.len(), 1);

    // The first transaction's end record was rejected, so it can never complete. The one that begins now can.
    let another = records::entry(claim(1), vec![begin(), topic("c"), end()]);
    let another = next(&open.image, &another);
    assert_eq!(names(&another.image), ["c"]);
    assert_eq!(
        another.contradictions,
        ["a metadata transaction began before the previous one ended; dropping its 2 records"]
    );
}

#[test]
fn an_undecodable_record_stops_the_node() {
    let refused = |entry: &MetadataEntry| {
        claimed()
            .apply(Offset(7), EPOCH, Some(entry))
            .expect_err("refused")
    };
    let unknown = records::entry(claim(1), vec![MetadataRecord { record: None }]);
    assert_eq!(
        refused(&unknown).to_string(),
        "metadata entry at offset 7 is damaged: unknown metadata record type"
    );
    let short_id = Record::RemoveTopic(RemoveTopicRecord {
        topic_id: vec![1, 2].into(),
    });
    let malformed = records::entry(claim(1), vec![records::record(short_id)]);
    assert!(matches!(refused(&malformed), ApplyError::Damaged { .. }));
    let unknown_broker = Record::BrokerChange(BrokerChangeRecord::default());
    let contradicting = records::entry(claim(1), vec![records::record(unknown_broker)]);
    assert!(claimed().apply(Offset(7), EPOCH, Some(&contradicting)).is_ok());
}

#[test]
fn an_unknown_feature_level_stops_the_node_and_names_the_remedy() {
    let finalize = |name: &str, level: i16| {
        let record = Record::Feature(FeatureRecord {
            name: name.to_owned(),
            level: level.into(),
        });
        records::entry(claim(1), vec![records::record(record)])
    };
    let highest = SUPPORTED[0].max;
    let known = next(&claimed(), &finalize(METADATA_VERSION, highest)).image;
    assert_eq!(known.metadata_version(), highest);
    assert_eq!(rebuilt(&known), known);

    let newer = finalize(METADATA_VERSION, highest + 1);
    let stopped = known
        .apply(Offset(7), EPOCH, Some(&newer))
        .expect_err("it would misread what follows");
    assert_eq!(
        stopped.to_string(),
        format!(
            "this cluster is at metadata.version {}, and this binary knows it up to {highest}: start this node with the \
             version of Ottla that the other nodes run",
            highest + 1
        )
    );
    let foreign = known.apply(Offset(7), EPOCH, Some(&finalize("future.version", 1)));
    assert!(matches!(foreign, Err(ApplyError::FeatureLevel { known: 0, .. })));

    // A node that starts from a snapshot gets the same lineage id.
    let (header, _) = snapshot_entries(&known);
    let mut reader = SnapshotReader::new(&header).expect("our own header");
    assert_eq!(reader.entry(&newer), Err(stopped.into()));
}

#[test]
fn the_lineage_id_never_changes() {
    let cluster = ClusterId::new("c").expect("valid");
    let record = |lineage| records::cluster_record(&cluster, lineage);
    let entry = |lineage| records::entry(claim(1), vec![record(lineage)]);
    let (first, second) = (LineageId::random(), LineageId::random());

    let older = next(&claimed(), &entry(None)).image;
    assert_eq!((&older.cluster_id, older.lineage), (&Some(cluster.clone()), None));
    let given = next(&older, &entry(Some(first))).image;
    let lineage = MetadataLogIdentity {
        id: first,
        since: Offset(2),
    };
    assert_eq!(given.lineage, Some(lineage));
    assert_eq!(ImageDelta::between(&older, &given).new_lineage, Some(lineage));
    assert!(ImageDelta::between(&given, &given).is_empty());
    assert_eq!(rebuilt(&given), given);

    let repeated = next(&given, &entry(Some(first)));
    assert_eq!(
        (repeated.image.lineage, repeated.contradictions),
        (Some(lineage), vec![])
    );
    let renamed = next(&given, &entry(Some(second)));
    assert_eq!(renamed.image.lineage, Some(lineage));
    assert_eq!(renamed.contradictions.len(), 1);
}
