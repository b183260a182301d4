//! Copies groups' settings from a link's source. [`GroupSetting`] has the rule.

use metadata::mirrors::{self, GroupSetting};
use protocol::grpc::v1::{
    AlterConfig, AlterConfigsRequest, AlterConfigsResource, ConfigOp, ConfigResourceType, SyncGroupChange,
};

use super::{ChangeResult, LinkDecision, MirrorError};
use crate::decisions::alter_configs;

impl LinkDecision<'_> {
    pub(super) fn sync_group(self, change: &SyncGroupChange) -> ChangeResult {
        let (image, link, group) = (self.image(), self.running_link()?, &change.group_id);
        let adopts = image.mirrors.has_demoted_topics(self.name);
        let (mut configs, mut records) = (Vec::new(), Vec::new());
        for config in &change.configs {
            let old = GroupSetting::of(image, link, group, &config.key);
            let new = old.following(config.value.as_deref(), adopts);
            if new.value != old.value {
                configs.push(AlterConfig {
                    key: config.key.clone(),
                    op: new.value.map_or(ConfigOp::Delete, |_| ConfigOp::Set).into(),
                    value: new.value.map(str::to_owned),
                });
            }
            if new.copied != old.copied {
                records.push(mirrors::group_ownership_record(
                    self.name,
                    group,
                    &config.key,
                    new.copied,
                ));
            }
        }
        if !configs.is_empty() {
            let request = AlterConfigsRequest {
                resources: vec![AlterConfigsResource {
                    resource_type: ConfigResourceType::Group.into(),
                    resource_name: group.clone(),
                    configs,
                }],
                ..AlterConfigsRequest::default()
            };
            let altered = alter_configs(self.view, &request);
            MirrorError::first_of(altered.reply.into_iter().filter_map(|result| result.error))?;
            records.extend(altered.records);
        }
        Ok(records)
    }
}
