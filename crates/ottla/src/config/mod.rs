//! A node's configuration: a properties file, overridden by the environment, overridden by `--set`.

mod bitnami;
mod container_files;
mod controller_admin;
mod defaults;
mod disk_threads;
mod draft;
mod inter_broker;
mod jaas_file;
mod kafka_values;
mod kafka_variables;
mod kerberos;
mod layers;
mod listeners;
mod load;
mod node;
mod node_security;
mod own_host;
mod properties;
mod reader;
mod released;
mod sasl;
mod security;
mod single_node;
mod tls;
mod unapplied;
mod unknown_keys;

pub(crate) use layers::ConfigLayers;
pub(crate) use load::{layers, load, no_initial_controllers};
pub(crate) use node::{ControllerSettings, NodeConfig};
pub(crate) use own_host::resolves_to_this_machine;
pub(crate) use properties::{AutoFormatSettings, IgnoredConfigEntry, InitialUser, Properties};
pub(crate) use single_node::replica_count_above_one;
