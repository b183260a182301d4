//! Formats the empty volume of a node that is configured by the variables of Kafka's container images, or by a
//! ZooKeeper-mode file.
//!
//! An empty volume may also be a lost one, so formatting grants nothing. The directory gets a new id, which has no vote
//! in an existing quorum. If all controllers lost their volumes and bootstrap a new quorum, brokers that have data
//! reject it, because its log has another lineage. Only the controller's directory is formatted here: a broker formats
//! its own.

use std::net::{TcpListener, ToSocketAddrs};
use std::{fs, io, path::Path};

use anyhow::{Context, bail, ensure};
use broker::config::HostPort;
use controller::{first_credentials, imported_metadata, initial_controllers};
use metadata::configs::node_keys;
use protocol::{ClusterId, DirectoryId};
use storage::format::{kafka_directory, meta_properties};

use super::{first_users, format, initial_quorum::InitialQuorum};
use crate::config::{AutoFormatSettings, ControllerSettings, NodeConfig, replica_count_above_one};

/// The cluster id that controllers use if none is configured. It is fixed because controllers must agree on a cluster
/// id before they can communicate. The Apache Kafka container image has the same default.
const DEFAULT_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

pub(super) const METADATA_LOG: &str = "__cluster_metadata-0";

/// Formats the controller's directory if it is empty, and makes the node verify its configured cluster id.
pub(super) fn run(node: &mut NodeConfig, settings: &AutoFormatSettings) -> anyhow::Result<()> {
    let given = settings.cluster_id.as_deref().map(ClusterId::new).transpose()?;
    if let Some(broker) = &mut node.broker {
        broker.cluster_id.clone_from(&given);
    }
    let Some(controller) = &node.controller else {
        return Ok(());
    };
    let dir = &controller.log_dir;
    let dirs = format::directories(node);
    let (mut cluster_id, mut is_formatted) = (given, false);
    for other in &dirs {
        let found = match meta_properties::load(other) {
            // The broker takes a failed disk offline.
            Err(meta_properties::MetaPropertiesError::Io { .. }) if other != dir => None,
            found => found?,
        };
        if let Some(found) = found {
            found.verify(other, cluster_id.as_ref(), node.node_id)?;
            cluster_id = cluster_id.or(found.cluster_id);
            is_formatted |= other == dir;
        }
    }
    let is_only_voter = matches!(&node.voters[..], [voter] if voter.id == node.node_id);
    if let Some(used) = dirs.iter().find(|dir| kafka_directory::broker_has_run(dir)) {
        ensure!(
            dir.join(METADATA_LOG).exists()
                || dir.join(imported_metadata::FILE_NAME).exists()
                || (is_formatted && !is_only_voter)
                || settings.no_initial_controllers,
            "{} has a broker's data, but {} has no metadata log, so this node does not start a new cluster. Mount the \
             controller's volume, or check process.roles and controller.quorum.voters. If the volume is lost, start with \
             OTTLA_NO_INITIAL_CONTROLLERS=true, and use `ottla quorum replace` or `ottla quorum recover` (docs/controller-failures.md)",
            used.display(),
            dir.display()
        );
    }
    if is_formatted {
        return Ok(());
    }
    ensure_empty(dir)?;
    let quorum = match &settings.initial_controllers {
        _ if settings.no_initial_controllers => InitialQuorum::Joins,
        Some(list) => InitialQuorum::of_list(node, list).context("KAFKA_INITIAL_CONTROLLERS")?,
        None => InitialQuorum::Configured,
    };
    reject_unlisted_controllers(node, controller, &quorum)?;
    let cluster_id = match cluster_id {
        Some(id) => id,
        None if settings.is_single_node => ClusterId::new(DirectoryId::random().to_string())?,
        None => {
            tracing::warn!(
                "CLUSTER_ID is not set: using the default id {DEFAULT_CLUSTER_ID}, which other clusters share"
            );
            ClusterId::new(DEFAULT_CLUSTER_ID)?
        }
    };
    let credentials = first_users::credentials_of(&settings.users)?;
    storage::create_dir_durably(dir).with_context(|| {
        format!(
            "cannot create {}; check log.dirs and the volume's owner",
            dir.display()
        )
    })?;
    format::prepare_controller(dir, &quorum, credentials.as_ref())?;
    meta_properties::format(dir, Some(&cluster_id), node.node_id, DirectoryId::random())?;
    tracing::info!(dir = %dir.display(), cluster = %cluster_id, "automatically formatted an empty directory for this node");
    Ok(())
}

/// Rejects a controller that would bootstrap a dynamic quorum alone and lists no other controller, although its settings
/// suggest a larger cluster. After the loss of its volume, it would have nobody to ask whether the quorum exists.
fn reject_unlisted_controllers(
    node: &NodeConfig,
    controller: &ControllerSettings,
    quorum: &InitialQuorum,
) -> anyhow::Result<()> {
    let own_entry = match quorum {
        InitialQuorum::Configured if node.voters.is_empty() => None,
        InitialQuorum::Voters(voters) if voters.len() == 1 => Some(&voters[0].1),
        _ => return Ok(()),
    };
    let (values, auto_join) = (
        &node.properties.values,
        node_keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE.name,
    );
    let sign = match replica_count_above_one(values) {
        _ if values
            .get(auto_join)
            .is_some_and(|value| value.eq_ignore_ascii_case("true")) =>
        {
            format!("{auto_join}=true")
        }
        // A dedicated controller acknowledges no records, and brokers with data reject its new quorum.
        Some((key, count)) if node.broker.is_some() => format!("{key}={count}"),
        _ => return Ok(()),
    };
    let is_own = |address: &HostPort| {
        own_entry == Some(&address.to_string())
            || *address == controller.advertised
            || (address.port == controller.listen.port && is_this_machine(address, &controller.listen))
    };
    ensure!(
        !node
            .known_controllers
            .iter()
            .all(|server| is_own(&server.address)),
        "{sign} suggests a larger cluster, but controller.quorum.bootstrap.servers lists only this controller. On an empty \
         volume, it cannot tell whether the cluster already exists, and could start a second one. List all controllers in \
         that key. If this will remain the only controller, set controller.quorum.voters={}@{}",
        node.node_id,
        // The bootstrap servers come last.
        node.known_controllers
            .last()
            .map_or(&controller.advertised, |server| &server.address)
    );
    Ok(())
}

/// Whether `address` resolves to an IP address of this machine on which a listener bound to `listen` accepts connections.
fn is_this_machine(address: &HostPort, listen: &HostPort) -> bool {
    let resolve = |address: &HostPort| -> Vec<_> {
        let all = (address.host.as_str(), 0).to_socket_addrs();
        all.into_iter().flatten().collect()
    };
    let bound = resolve(listen);
    let is_wildcard = listen.host.is_empty() || bound.iter().any(|one| one.ip().is_unspecified());
    let is_served = |one| {
        if is_wildcard {
            TcpListener::bind(one).is_ok()
        } else {
            bound.contains(one)
        }
    };
    resolve(address).iter().any(is_served)
}

/// Fails unless the directory is empty, apart from hidden files such as `.gitkeep`, `lost+found`, and files left by an
/// interrupted format.
pub(super) fn ensure_empty(dir: &Path) -> anyhow::Result<()> {
    const ALLOWED: [&str; 6] = [
        ".",
        "lost+found",
        meta_properties::FILE_NAME,
        first_credentials::FILE_NAME,
        initial_controllers::FILE_NAME,
        "joins-quorum",
    ];
    let unreadable = || format!("cannot read {}", dir.display());
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(unreadable)?,
    };
    for entry in entries {
        let name = entry.with_context(unreadable)?.file_name();
        let name = name.to_string_lossy();
        if !ALLOWED.iter().any(|allowed| name.starts_with(allowed)) {
            bail!(
                "{} has no meta.properties but contains {name:?}, so it is not formatted automatically. Check log.dirs and \
                 the mounted volume",
                dir.display()
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ConfigLayers;

    /// Formats a combined node with its partitions in `logs` and its metadata in `metadata`.
    fn start(root: &Path, voters: &str, cluster_id: Option<&str>) -> anyhow::Result<()> {
        let layers = ConfigLayers::default().with_values([
            ("process.roles", "broker,controller".to_owned()),
            ("node.id", "1".to_owned()),
            ("controller.quorum.voters", voters.to_owned()),
            ("listeners", "PLAINTEXT://a:1,CONTROLLER://a:2".to_owned()),
            ("log.dirs", root.join("logs").display().to_string()),
            ("metadata.log.dir", root.join("metadata").display().to_string()),
        ]);
        let settings = AutoFormatSettings {
            cluster_id: cluster_id.map(str::to_owned),
            ..AutoFormatSettings::default()
        };
        run(&mut NodeConfig::from_properties(layers.resolve()?)?, &settings)
    }

    fn write(root: &Path, file: &str) {
        let path = root.join(file);
        fs::create_dir_all(path.parent().expect("below the root")).expect("created");
        fs::write(path, "").expect("written");
    }

    #[test]
    fn a_volume_is_formatted_once_and_keeps_its_cluster() {
        let root = tempfile::tempdir().expect("temp dir");
        let identity = || meta_properties::load(&root.path().join("metadata")).expect("readable");
        write(root.path(), "metadata/.gitkeep");
        start(root.path(), "1@a:2", Some("east")).expect("empty");
        let first = identity().expect("formatted");
        start(root.path(), "1@a:2", None).expect("the stored id applies");
        let error = start(root.path(), "1@a:2", Some("west")).expect_err("another cluster");
        assert!(error.to_string().contains("east"), "{error}");
        assert_eq!(identity(), Some(first));
    }

    #[test]
    fn an_imported_node_starts_before_it_has_a_metadata_log() {
        let root = tempfile::tempdir().expect("temp dir");
        start(root.path(), "1@a:2", None).expect("empty");
        write(root.path(), "logs/clean-shutdown");
        start(root.path(), "1@a:2", None).expect_err("the metadata log is lost");
        write(root.path(), "metadata/imported-metadata");
        start(root.path(), "1@a:2", None).expect("imported");
    }

    #[test]
    fn a_first_controller_of_a_larger_cluster_must_list_the_others() {
        let (joins, replicas) = (
            "controller.quorum.auto.join.enable=true",
            "default.replication.factor=3",
        );
        let (own, first) = ("127.0.0.1:2", Some("1@127.0.0.1:2"));
        for (servers, initial, setting, is_formatted) in [
            (own, None, joins, false),
            (own, first, joins, false),
            (own, None, replicas, false),
            (own, None, "default.replication.factor=1", true),
            (own, Some("2@127.0.0.1:3"), joins, true),
            ("127.0.0.1:2,127.0.0.1:3", first, joins, true),
            ("127.0.0.1:3", None, joins, true),
            ("192.0.2.1:2", None, joins, true),
        ] {
            let root = tempfile::tempdir().expect("temp dir");
            let layers = ConfigLayers::default().with_values([
                ("process.roles", "broker,controller".to_owned()),
                ("node.id", "1".to_owned()),
                ("controller.quorum.bootstrap.servers", servers.to_owned()),
                ("listeners", "PLAINTEXT://:1,CONTROLLER://:2".to_owned()),
                ("log.dirs", root.path().display().to_string()),
            ]);
            let properties = layers
                .with_settings(&[setting.to_owned()])
                .and_then(ConfigLayers::resolve);
            let mut node = properties.and_then(NodeConfig::from_properties).expect("valid");
            let settings = AutoFormatSettings {
                initial_controllers: initial.map(str::to_owned),
                ..AutoFormatSettings::default()
            };
            let error = run(&mut node, &settings).err().map(|error| error.to_string());
            assert_eq!(
                error.is_none(),
                is_formatted,
                "{servers} {initial:?} {setting}: {error:?}"
            );
            let advice = format!("controller.quorum.voters=1@{servers}");
            assert!(error.is_none_or(|error| error.starts_with(setting) && error.ends_with(&advice)));
            assert_eq!(root.path().join("meta.properties").exists(), is_formatted);
        }
    }

    #[test]
    fn nothing_is_formatted_beside_existing_data() {
        for (file, needle) in [
            ("logs/last-boot", "no metadata log"),
            ("metadata/orders-0/x.log", "orders-0"),
        ] {
            for voters in ["1@a:2", "1@a:2,2@b:2,3@c:2"] {
                let root = tempfile::tempdir().expect("temp dir");
                write(root.path(), file);
                let error = start(root.path(), voters, None).expect_err(file);
                assert!(error.to_string().contains(needle), "{error}");
                assert!(!root.path().join("metadata/meta.properties").exists());
            }
        }
    }
}
