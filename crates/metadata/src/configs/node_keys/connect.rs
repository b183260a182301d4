//! The node keys for the console's Kafka Connect page.

use crate::configs::UpdateMode::ReadOnly;
use crate::configs::key::{NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// A PEM file with authorities or server certificates that are trusted for Kafka Connect, in addition to the system's.
    OTTLA_CONNECT_CA_FILE: NoDefault = string("ottla.connect.ca.file");

    /// A file with a line `NAME=USER:PASSWORD` for each Kafka Connect cluster that needs basic authentication. Changes to
    /// the file need no restart.
    OTTLA_CONNECT_CREDENTIALS_FILE: NoDefault = string("ottla.connect.credentials.file");

    /// Whether ACLs on the group `connect-NAME` also apply to the connector NAME, so that a team can operate its own
    /// connectors. Describe shows the connector, DescribeConfigs its errors and settings, and Alter allows pausing,
    /// resuming and restarting it. Otherwise these operations need the same ACLs on the cluster.
    OTTLA_CONNECT_GROUP_ACLS_ENABLE: bool = boolean("ottla.connect.group.acls.enable").default("false");

    /// The Kafka Connect workers that the console uses, each as `NAME=URL`. Workers with the same name form a cluster. A
    /// URL without a name belongs to the cluster `default`.
    OTTLA_CONNECT_URLS: String = list("ottla.connect.urls").default("");
}
