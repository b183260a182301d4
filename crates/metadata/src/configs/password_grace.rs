//! How long logins outlast a change of their password.

use std::time::Duration;

use protocol::features::SAFE_DEFAULTS;

use super::def::ConfigError;
use super::node_keys::OTTLA_PASSWORD_CHANGE_GRACE_MS as KEY;
use super::resolve::{NodeDefaults, node_setting};
use super::schema_settings::check_level;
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
    match image.config(resource, KEY.name) {
        Some(_) => check_level(image, KEY.name, SAFE_DEFAULTS),
        None => Ok(()),
    }
}
