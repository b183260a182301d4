//! Applies tiered storage's records to the cluster image.

use std::sync::Arc;

use imbl::OrdMap;
use protocol::Offset;
use protocol::grpc::v1::{
    TierPointerRecord, TierPurgeRecord, TierPurgeState, TierStoreRecord, TieredTopicRecord,
};

use super::TieredTopic;
use crate::image_apply::{RecordApplyResult, contradiction};
use crate::{ClusterImage, records};

impl ClusterImage {
    pub(crate) fn set_tier_store(&mut self, record: &TierStoreRecord) -> RecordApplyResult {
        if record.id.is_empty() {
            return contradiction("the object store's id is empty".to_owned());
        }
        self.tiering.store = Some(record.id.clone());
        Ok(())
    }

    pub(crate) fn set_tiered_topic(&mut self, record: &TieredTopicRecord) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        if !self.topics.contains_key(&id) {
            return contradiction(format!("topic {id} does not exist"));
        }
        if record.directory.is_empty() {
            self.tiering.remove_topic(id);
            return Ok(());
        }
        let pointers = match self.tiering.topics.get(&id) {
            None => OrdMap::new(),
            Some(known) if known.directory == record.directory => known.pointers.clone(),
            Some(known) => {
                return contradiction(format!("topic {id} is already tiered to {}", known.directory));
            }
        };
        let topic = TieredTopic {
            directory: record.directory.clone(),
            inherited: record.inherited.clone(),
            pointers,
        };
        self.tiering.topics.insert(id, Arc::new(topic));
        Ok(())
    }

    pub(crate) fn set_tier_pointer(&mut self, record: &TierPointerRecord) -> RecordApplyResult {
        let tp = records::topic_partition(&record.topic_id, record.partition)?;
        let exists = self.partition(tp).is_some();
        let Some(topic) = self.tiering.topics.get_mut(&tp.topic_id).filter(|_| exists) else {
            return contradiction(format!("{tp} is not a tiered partition"));
        };
        let old = topic.pointer(tp.partition);
        let mut new = old.clone();
        new.log_start = Offset(record.log_start_offset);
        if let Some(manifest) = &record.manifest {
            new.manifest = Some(Arc::new(manifest.clone()));
        }
        if !record.is_truncation && (new.log_start < old.log_start || new.end() < old.end()) {
            return contradiction(format!("{tp}: the log start offset or the tiered end decreases"));
        }
        Arc::make_mut(topic).pointers.insert(tp.partition, new);
        Ok(())
    }

    pub(crate) fn set_tier_purge(&mut self, record: &TierPurgeRecord) -> RecordApplyResult {
        let state = TierPurgeState::try_from(record.state)
            .map_err(|_| format!("{} is not the state of a purge", record.state))?;
        if state == TierPurgeState::Ended {
            self.tiering.purges.remove(&record.directory);
        } else {
            self.tiering.purges.insert(record.directory.clone(), state);
        }
        Ok(())
    }
}
