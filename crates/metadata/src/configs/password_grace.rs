//! How long logins outlast a change of their password.

use std::time::Duration;

use protocol::features::{METADATA_VERSION, SAFE_DEFAULTS};

use super::def::ConfigError;
use super::node_keys::OTTLA_PASSWORD_CHANGE_GRACE_MS as KEY;
use super::resolve::{NodeDefaults, node_setting};
use crate::{ClusterImage, ConfigResource};

/// The value of `ottla.password.change.grace.ms` for a node.
pub fn password_change_grace(image: &ClusterImage, node: &NodeDefaults) -> Duration {
    Duration::from_millis(node_setting(image, node, KEY))
}

/// Rejects the key while an older node may run, which would leave its connections open.
pub fn check_password_change_grace(
    image: &ClusterImage,
    resource: &ConfigResource,
) -> Result<(), ConfigError> {
    let level = image.metadata_version();
    if level < SAFE_DEFAULTS && image.config(resource, KEY.name).is_some() {
        return Err(ConfigError::Conflict(format!(
            "{KEY} needs {METADATA_VERSION} {SAFE_DEFAULTS}, and the cluster is at {level}: run `ottla features upgrade` once \
             every node runs this version"
        )));
    }
    Ok(())
}
