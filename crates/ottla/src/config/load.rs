//! Collects a node's layers from its arguments and its environment, and decides whether it runs in container mode.
//!
//! In container mode a node reads the variables of Kafka's images, takes their defaults, and formats an empty volume. A node
//! that is configured in Ottla's own terms does none of this, so a stray `KAFKA_` variable cannot change it, and an unmounted
//! disk still stops it.

use std::path::Path;

use anyhow::bail;
use metadata::configs::node_keys;

use super::{
    ConfigLayers, Properties,
    container_files::ContainerFileSystem,
    kafka_variables::{EnvironmentVariables, KafkaVariables},
};

/// The environment variable that controls whether the node reads the `KAFKA_*` variables of Kafka's container images.
const SWITCH: &str = "OTTLA_KAFKA_ENV";
/// The variable that stands for `--no-initial-controllers`.
const JOINS: &str = "OTTLA_NO_INITIAL_CONTROLLERS";

/// Reads and validates the configuration of the node that this process would run. It changes nothing on disk.
pub(crate) fn load(file: Option<&Path>, settings: &[String]) -> anyhow::Result<Properties> {
    layers(file, settings)?.resolve()
}

/// Collects the configuration sources of the node that this process would run.
pub(crate) fn layers(file: Option<&Path>, settings: &[String]) -> anyhow::Result<ConfigLayers> {
    layers_in(file, settings, &environment(), ContainerFileSystem::of_process())
}

/// Whether the environment variables forbid a controller that has no metadata log to bootstrap a new quorum.
pub(crate) fn no_initial_controllers() -> anyhow::Result<bool> {
    Ok(flag(&environment(), JOINS)?.unwrap_or(false))
}

fn environment() -> EnvironmentVariables {
    // Variables that are not UTF-8 belong to other programs.
    let variables = std::env::vars_os();
    let variables =
        variables.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    variables.collect()
}

fn layers_in(
    file: Option<&Path>,
    settings: &[String],
    variables: &EnvironmentVariables,
    files: ContainerFileSystem,
) -> anyhow::Result<ConfigLayers> {
    let variables = &super::bitnami::without_generated_jaas_file(variables, &files);
    let switch = flag(variables, SWITCH)?;
    let mounted = files.mounted_properties().filter(|_| switch == Some(true));
    let mut layers = ConfigLayers::default();
    if let Some(file) = file.or(mounted.as_deref()) {
        layers = layers.with_file(file)?;
    }
    let layers = layers
        .with_environment(variables.clone().into_iter())
        .with_jvm_options(properties::jaas_file::jvm_options(|name| {
            variables.get(name).cloned()
        }))
        .with_settings(settings)?;
    let is_complete = layers.has(node_keys::PROCESS_ROLES.name) || layers.has("zookeeper.connect");
    if !switch.unwrap_or(!is_complete) {
        return Ok(layers);
    }
    // A failed template or a full disk leaves such a file, and the defaults are a new cluster without logins.
    if let Some(file) = file
        && switch.is_none()
        && !layers.has_keys_in_file()
    {
        bail!(
            "{} sets no configuration key: restore its contents, or name no file to configure the node with environment \
             variables",
            file.display()
        );
    }
    let joins = flag(variables, JOINS)?.unwrap_or(false);
    Ok(layers.with_container(KafkaVariables::read(variables, files)?, joins))
}

fn flag(variables: &EnvironmentVariables, name: &str) -> anyhow::Result<Option<bool>> {
    match variables
        .get(name)
        .map(|value| value.trim().to_ascii_lowercase())
        .as_deref()
    {
        None | Some("") => Ok(None),
        Some("true") => Ok(Some(true)),
        Some("false") => Ok(Some(false)),
        Some(other) => bail!("{name}={other}: expected true or false"),
    }
}

#[cfg(test)]
mod tests;
