//! How a newly formatted controller gets its quorum: `--standalone`, `--initial-controllers` or `--no-initial-controllers`.

use std::{collections::BTreeSet, io, path::Path};

use anyhow::{Context, ensure};
use metadata::configs::list_items;
use properties::address::parse_address;
use protocol::BrokerId;

use crate::config::NodeConfig;

/// The length of a directory id as Kafka prints it.
const DIRECTORY_ID_LENGTH: usize = 22;

/// The quorum that a newly formatted controller may bootstrap.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum InitialQuorum {
    /// The quorum listed in `controller.quorum.voters` or `controller.quorum.bootstrap.servers`.
    Configured,
    /// These voters, with their `host:port`.
    Voters(Vec<(BrokerId, String)>),
    /// The controller bootstraps no quorum, and waits to be added to an existing one.
    Joins,
}

impl InitialQuorum {
    pub(super) fn standalone(node: &NodeConfig) -> anyhow::Result<Self> {
        let controller = node.controller.as_ref().with_context(|| {
            format!(
                "node {} is not a controller: --standalone applies only to controllers",
                node.node_id
            )
        })?;
        Self::of_voters(node, vec![(node.node_id, controller.advertised.to_string())])
    }

    /// Reads Kafka's `id@host:port:directory-id,…`.
    pub(super) fn of_list(node: &NodeConfig, list: &str) -> anyhow::Result<Self> {
        Self::of_voters(node, parse(list)?)
    }

    fn of_voters(node: &NodeConfig, voters: Vec<(BrokerId, String)>) -> anyhow::Result<Self> {
        let ids: BTreeSet<i32> = voters.iter().map(|(id, _)| id.get()).collect();
        let configured: BTreeSet<i32> = node.voters.iter().map(|voter| voter.id.get()).collect();
        if !configured.is_empty() {
            ensure!(
                configured == ids,
                "the initial controllers are {ids:?}, but controller.quorum.voters has {configured:?}. Drop the option, or \
                 replace the key with controller.quorum.bootstrap.servers"
            );
            return Ok(Self::Configured);
        }
        Ok(if ids.contains(&node.node_id.get()) {
            Self::Voters(voters)
        } else {
            Self::Joins
        })
    }

    /// Stores in the metadata log directory which quorum the controller may bootstrap, for its first start.
    pub(super) fn store(&self, dir: &Path) -> io::Result<()> {
        match self {
            Self::Configured => Ok(()),
            Self::Voters(voters) => controller::initial_controllers::store(dir, voters),
            Self::Joins => controller::join_only(dir),
        }
    }
}

/// Parses the list of initial controllers and ignores its directory ids. A disk that was reformatted with its
/// predecessor's directory id could otherwise vote without its metadata log.
fn parse(list: &str) -> anyhow::Result<Vec<(BrokerId, String)>> {
    let mut voters: Vec<(BrokerId, String)> = Vec::new();
    for entry in list_items(list) {
        let malformed =
            || format!("the initial controller {entry:?} is not of the form id@host:port:directory-id");
        let (id, rest) = entry.split_once('@').with_context(malformed)?;
        let id = id
            .parse()
            .ok()
            .filter(|id| *id >= 0)
            .map(BrokerId)
            .with_context(malformed)?;
        let address = match rest.rsplit_once(':') {
            Some((address, directory)) if directory.len() >= DIRECTORY_ID_LENGTH => address,
            _ => rest,
        };
        let address = parse_address(address).with_context(malformed)?;
        ensure!(
            !address.host.is_empty() && !entry.contains(char::is_whitespace),
            malformed()
        );
        ensure!(
            voters.iter().all(|(other, _)| *other != id),
            "the initial controller {id} is named twice"
        );
        voters.push((id, address.to_string()));
    }
    ensure!(!voters.is_empty(), "the list of initial controllers is empty");
    Ok(voters)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ConfigLayers;

    fn controller(quorum: (&str, &str)) -> NodeConfig {
        let keys = [
            ("process.roles", "controller"),
            ("node.id", "1"),
            ("listeners", "CONTROLLER://a:1"),
            ("log.dirs", "/data"),
            quorum,
        ];
        let layers = ConfigLayers::default().with_values(keys.map(|(key, value)| (key, value.to_owned())));
        NodeConfig::from_properties(layers.resolve().expect("valid")).expect("complete")
    }

    #[test]
    fn directory_ids_in_the_list_are_ignored() {
        let voters = parse("1@a:1:JEXY6aqzQY-32P5TStzaFg, 2@[::1]:2").expect("well formed");
        assert_eq!(
            voters,
            [
                (BrokerId(1), "a:1".to_owned()),
                (BrokerId(2), "[::1]:2".to_owned())
            ]
        );
        for bad in [
            "",
            "a:1",
            "-1@a:1",
            "1@a",
            "1@:1",
            "1@a:1:short",
            "1@a:1,1@b:1",
            "1@a\nb:1",
        ] {
            parse(bad).expect_err(bad);
        }
    }

    #[test]
    fn the_option_must_agree_with_the_configuration() {
        let dynamic = controller(("controller.quorum.bootstrap.servers", "a:1,b:1"));
        let alone = InitialQuorum::Voters(vec![(BrokerId(1), "a:1".to_owned())]);
        assert_eq!(InitialQuorum::standalone(&dynamic).expect("valid"), alone);
        assert_eq!(
            InitialQuorum::of_list(&dynamic, "2@b:1").expect("valid"),
            InitialQuorum::Joins
        );
        let fixed = controller(("controller.quorum.voters", "1@a:1,2@b:1"));
        InitialQuorum::standalone(&fixed).expect_err("it would found a second quorum");
        assert_eq!(
            InitialQuorum::of_list(&fixed, "2@b:1,1@a:1").expect("valid"),
            InitialQuorum::Configured
        );
    }
}
