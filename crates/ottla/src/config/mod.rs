//! A node's configuration: a properties file, overridden by the environment, overridden by `--set`.

mod layers;
mod listeners;
mod node;
mod own_host;
mod reader;
mod sasl;
mod security;
mod tls;
mod unapplied;

pub(crate) use layers::{Layers, Properties};
pub(crate) use node::{ControllerSettings, NodeConfig};
