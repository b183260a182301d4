//! Builds tiered storage's metadata records.

use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{
    InheritedTierDirectory, ManifestSummary, MetadataRecord, RestoreStepRecord, TierPointerRecord,
    TierPurgeRecord, TierPurgeState, TierStateRecord, TierStoreRecord, TieredTopicRecord,
};
use protocol::{Offset, TopicId, TopicPartition};

use super::TieringImage;
use super::tables::table_record;
use crate::records::record;

/// The record that names the cluster's object store.
pub fn store_record(id: &str) -> MetadataRecord {
    record(Record::TierStore(TierStoreRecord { id: id.to_owned() }))
}

/// The record that turns tiering on for a topic, or changes its inherited directories.
pub fn topic_record(id: TopicId, directory: &str, inherited: &[InheritedTierDirectory]) -> MetadataRecord {
    record(Record::TieredTopic(TieredTopicRecord {
        topic_id: id.to_vec().into(),
        directory: directory.to_owned(),
        inherited: inherited.to_vec(),
    }))
}

/// The record that turns tiering off for a topic, and schedules its objects for deletion.
pub fn untiered_record(id: TopicId) -> MetadataRecord {
    topic_record(id, "", &[])
}

/// The record that sets a partition's log start offset, and its manifest if one is given.
pub fn pointer_record(
    tp: TopicPartition,
    log_start: Offset,
    manifest: Option<&ManifestSummary>,
) -> MetadataRecord {
    record(Record::TierPointer(TierPointerRecord {
        topic_id: tp.topic_id.to_vec().into(),
        partition: tp.partition.get(),
        log_start_offset: log_start.get(),
        manifest: manifest.cloned(),
        is_truncation: false,
    }))
}

/// The record that sets the state of a directory's purge.
pub fn purge_record(directory: &str, state: TierPurgeState) -> MetadataRecord {
    record(Record::TierPurge(TierPurgeRecord {
        directory: directory.to_owned(),
        state: state.into(),
    }))
}

/// The records that rebuild `tiering` in an image that has its topics.
pub(crate) fn snapshot_records(tiering: &TieringImage) -> impl Iterator<Item = MetadataRecord> + use<> {
    let store = tiering.store.as_deref().map(store_record);
    let topics = tiering.topics.clone().into_iter().flat_map(|(id, topic)| {
        let pointers = topic.pointers.clone().into_iter().map(move |(index, pointer)| {
            let tp = TopicPartition::new(id, index);
            pointer_record(tp, pointer.log_start, pointer.manifest.as_deref())
        });
        std::iter::once(topic_record(id, &topic.directory, &topic.inherited)).chain(pointers)
    });
    let tables = tiering.tables.clone().into_iter();
    let tables = tables.map(|(id, table)| table_record(id, &table));
    let holds = tiering.table_holds.clone().into_iter();
    let holds = holds.map(|(_, hold)| record(Record::TableHold(hold)));
    let erasures = tiering.table_erasures.clone().into_iter();
    let erasures = erasures.flat_map(|(tp, erased)| erased.to_records(tp));
    let reboots = tiering.reboots.clone().into_iter();
    let reboots = reboots.map(|(_, reboot)| record(Record::TierReboot((*reboot).clone())));
    let purges = tiering.purges.clone().into_iter();
    let purges = purges.map(|(directory, state)| purge_record(&directory, state));
    let state =
        Some(TierStateRecord::clone(&tiering.state)).filter(|state| *state != TierStateRecord::default());
    let state = state.map(|state| record(Record::TierState(state)));
    let steps = tiering.restore_steps.clone().into_iter();
    let steps = steps.map(|step| record(Record::RestoreStep(RestoreStepRecord { step })));
    store
        .into_iter()
        .chain(topics)
        .chain(tables)
        .chain(holds)
        .chain(erasures)
        .chain(reboots)
        .chain(purges)
        .chain(state)
        .chain(steps)
}
