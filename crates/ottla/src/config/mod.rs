//! A node's configuration: a properties file, overridden by the environment, overridden by `--set`.

mod client_file;
mod layers;
mod listeners;
mod node;
mod own_host;
mod providers;
mod reader;
mod sasl;
mod security;
mod tls;
mod unapplied;

pub(crate) use client_file::read_client_properties;
pub(crate) use layers::{Layers, Properties};
pub(crate) use listeners::parse_address;
pub(crate) use node::{ControllerSettings, NodeConfig};
