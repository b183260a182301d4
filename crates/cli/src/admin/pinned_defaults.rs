//! Finds a topic's pinned defaults in its description, and releases them for `ottla configs alter --unpin`.

use std::collections::BTreeSet;

use metadata::configs::{PINNED_DEFAULTS_KEY, PinnedDefaults, stored_topic_key};
use protocol::grpc::v1::{AdminAlterConfigsRequest, ConfigDescription, DescribeConfigsRequest};

use super::{AuthenticatedAdminClient, check, response_of};
use crate::printable::eprint_line;

fn listed(configs: &[ConfigDescription]) -> PinnedDefaults {
    let list = configs.iter().find(|config| config.name == PINNED_DEFAULTS_KEY);
    PinnedDefaults::parse(list.map(|list| list.value.as_str()))
}

/// The keys whose values are pinned defaults.
pub(super) fn keys_in_force(configs: &[ConfigDescription]) -> BTreeSet<String> {
    let pinned = listed(configs);
    let in_force = configs
        .iter()
        .filter(|config| pinned.contains(&config.name, &config.value));
    in_force.map(|config| config.name.clone()).collect()
}

/// Adds the release of the pinned defaults of `keys` to a topic's request. A value that the owner has set stays.
///
/// The request must have no other change, because the controller returns no key to its default if a request names the list.
pub(super) async fn add_release(
    client: &mut AuthenticatedAdminClient,
    request: &mut AdminAlterConfigsRequest,
    keys: &[String],
) -> anyhow::Result<()> {
    let keys: BTreeSet<_> = keys.iter().map(|key| stored_topic_key(key)).collect();
    let describe = DescribeConfigsRequest {
        scope: request.scope,
        name: request.name.clone(),
    };
    let described = response_of(client.describe_configs(describe).await)?;
    check(described.error.as_ref())?;
    let (mut pinned, in_force) = (listed(&described.configs), keys_in_force(&described.configs));
    for key in keys {
        if pinned.0.remove(key).is_none() {
            eprint_line!(
                "ottla: {key} had no pinned default; {PINNED_DEFAULTS_KEY} lists those of the topic"
            );
        } else if in_force.contains(key) {
            request.delete.push(key.to_owned());
        }
    }
    match pinned.encode() {
        Some(list) => drop(request.set.insert(PINNED_DEFAULTS_KEY.to_owned(), list)),
        None => request.delete.push(PINNED_DEFAULTS_KEY.to_owned()),
    }
    Ok(())
}
