//! Creates, changes and deletes mirror links.

use metadata::configs::{TableMode, TableSettings};
use metadata::mirrors::{self, MirrorTopic};
use protocol::grpc::v1::{
    AlterLinkChange, CreateLinkChange, DeleteLinkChange, DeleteTopicsRequest, MirrorDifferences,
    MirrorLinkSettings, MirrorTopicState, TopicRef,
};
use protocol::{ClusterId, LeaderEpoch};

use super::{ChangeResult, LinkDecision, MirrorError, new_epochs};
use crate::decisions::delete_topics;
use crate::decisions::producer_ids::{random_range_start, shared_ids_end};

/// The maximum number of links. Each needs its own connections and fetch buffers on every broker.
const MAX_LINKS: usize = 16;
const MAX_NAME_BYTES: usize = 64;

impl LinkDecision<'_> {
    pub(super) fn create_link(self, change: &CreateLinkChange) -> ChangeResult {
        let (name, image) = (self.name, self.image());
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if name.is_empty()
            || name.len() > MAX_NAME_BYTES
            || name.starts_with('-')
            || !name.bytes().all(is_allowed)
        {
            return Err(MirrorError::Invalid(format!(
                "a mirror link's name has 1 to {MAX_NAME_BYTES} letters, digits, '.', '_' or '-', and does not begin with '-'"
            )));
        }
        let settings = change.settings.clone().unwrap_or_default();
        let source = ClusterId::new(&change.source_cluster_id)
            .map_err(|error| MirrorError::Invalid(error.to_string()))?;
        if image.cluster_id.as_ref() == Some(&source) {
            return Err(MirrorError::Conflict(format!(
                "the source has this cluster's own id, {source}; check the source's address"
            )));
        }
        let old = image.mirrors.links.get(name);
        match old {
            Some(old) if old.source_cluster_id != source => {
                return Err(MirrorError::Conflict(format!(
                    "mirror link {name:?} exists and copies from cluster {}, not {source}; choose another name",
                    old.source_cluster_id
                )));
            }
            Some(old) if *old.settings == settings => return Ok(Vec::new()),
            Some(_) if !change.replace => {
                return Err(MirrorError::Conflict(format!(
                    "mirror link {name:?} exists with other settings; pass --replace to change them"
                )));
            }
            Some(old)
                if old.settings.own_retention && !settings.own_retention && !change.follow_retention =>
            {
                return Err(MirrorError::Conflict(format!(
                    "mirror link {name:?} keeps records that its source has deleted; pass --own-retention again, or \
                     --follow-retention to delete them"
                )));
            }
            Some(old)
                if image.mirrors.is_complete(name)
                    && (&old.settings.topics, &old.settings.exclude_topics)
                        != (&settings.topics, &settings.exclude_topics) =>
            {
                return Err(MirrorError::Conflict(format!(
                    "all topics of mirror link {name:?} are promoted, so it copies no others; create another link for them"
                )));
            }
            None if image.mirrors.links.len() >= MAX_LINKS => {
                return Err(MirrorError::Conflict(format!(
                    "the cluster has the maximum of {MAX_LINKS} mirror links; delete one first"
                )));
            }
            _ => {}
        }
        let mut records = vec![mirrors::link_record(
            name,
            &settings,
            &source,
            old.is_some_and(|old| old.paused),
        )];
        if image.producer_id_range_start.get() == 0 {
            let start = random_range_start(self.inputs.seed).max(image.next_producer_id);
            records.push(mirrors::producer_id_range_record(start, shared_ids_end(image)));
        }
        if old.is_some_and(|old| old.settings.own_retention != settings.own_retention) {
            // A new epoch makes the replicas resolve their retention again.
            for (id, _) in image
                .mirrors
                .topics_of(name)
                .filter(|(_, topic)| !topic.is_promoted())
            {
                records.extend(new_epochs(self.topic(&id.to_vec())?, LeaderEpoch::ZERO)?);
            }
        }
        Ok(records)
    }

    /// Pauses or resumes the link, or changes its rate limit. Resuming returns every topic whose promotion or failover
    /// has begun to plain mirroring.
    pub(super) fn alter_link(self, change: AlterLinkChange) -> ChangeResult {
        let link = self.link()?;
        let paused = change.paused.unwrap_or(link.paused);
        let settings = MirrorLinkSettings {
            bytes_per_second: change.bytes_per_second.unwrap_or(link.settings.bytes_per_second),
            ..MirrorLinkSettings::clone(&link.settings)
        };
        let mut records = Vec::new();
        if paused != link.paused || settings != *link.settings {
            records.push(mirrors::link_record(
                self.name,
                &settings,
                &link.source_cluster_id,
                paused,
            ));
        }
        let topics = self.image().mirrors.topics_of(self.name);
        for (id, mirror) in topics.filter(|_| change.paused == Some(false)) {
            match mirror.state {
                MirrorTopicState::Mirroring | MirrorTopicState::Promoted => continue,
                MirrorTopicState::Promoting => {}
                MirrorTopicState::FailingOver => {
                    records.extend(new_epochs(self.topic(&id.to_vec())?, LeaderEpoch::ZERO)?);
                }
            }
            let resumed = MirrorTopic {
                state: MirrorTopicState::Mirroring,
                ..MirrorTopic::clone(mirror)
            };
            records.push(mirrors::topic_record(id, &resumed));
        }
        Ok(records)
    }

    /// Stores the result of a comparison with the source.
    pub(super) fn store_differences(self, differences: &MirrorDifferences) -> ChangeResult {
        let link = self.link()?;
        let has_changed = *link.differences != *differences;
        Ok(Vec::from_iter(has_changed.then(|| {
            mirrors::differences_record(self.name, link, differences)
        })))
    }

    /// Deletes the link. Its promoted topics stay, and so do the ACLs, quotas and group settings that it created.
    pub(super) fn delete_link(self, change: DeleteLinkChange) -> ChangeResult {
        if self.link().is_err() {
            return Ok(Vec::new());
        }
        let image = self.image();
        let unpromoted = || {
            let topics = image.mirrors.topics_of(self.name);
            topics.filter(|(_, topic)| !topic.is_promoted())
        };
        let topics = unpromoted().map(|(id, _)| TopicRef {
            name: String::new(),
            topic_id: id.to_vec().into(),
        });
        let request = DeleteTopicsRequest {
            topics: topics.collect(),
            timeout_ms: 0,
        };
        if !request.topics.is_empty() && !change.delete_topics {
            return Err(MirrorError::Conflict(format!(
                "{} of the link's topics are not promoted; keep them with `ottla mirror promote` or `ottla mirror failover`, or \
                 pass --delete-topics",
                request.topics.len()
            )));
        }
        // Only a broker can check that such a table is complete.
        for topic in unpromoted().filter_map(|(id, _)| image.topics.get(&id)) {
            let table = TableSettings::resolve(image, &topic.name);
            if table.outlives_topic && table.mode != TableMode::Disabled {
                return Err(MirrorError::Conflict(format!(
                    "topic {} has ottla.iceberg.delete=false, and its table may be incomplete; check `ottla tables \
                     describe`, and set ottla.iceberg.mode=disabled to keep the table as it is",
                    topic.name
                )));
            }
        }
        let mut deleted = delete_topics(self.view, &request);
        MirrorError::first_of(deleted.reply.into_iter().filter_map(|topic| topic.error))?;
        deleted.records.push(mirrors::remove_link_record(self.name));
        Ok(deleted.records)
    }
}
