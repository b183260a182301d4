//! `ottla format-quorum`: bootstraps a cluster whose controller directories are all accessible from one place.
//!
//! It is meant for one-shot containers that run before every start. It formats only a new cluster. In a cluster that
//! has run, a blank directory means data loss. It stays unformatted, so that its controller refuses to start instead of
//! voting without its previous state.

use std::{
    collections::BTreeMap,
    fmt, fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
    str::FromStr,
};

use anyhow::{Context, bail, ensure};
use controller::first_credentials;
use protocol::{BrokerId, ClusterId, DirectoryId};
use storage::format::meta_properties;
use storage::format::meta_properties::MetaProperties;

use super::{
    certificates,
    first_users::{self, InitialScramUsers},
};
use cli::printable::{eprint_line, print_line};

/// Format the directories of all controllers of a new cluster, once.
///
/// Nothing is formatted once any controller has run, because an empty directory then means that data was lost, and its
/// controller must not start. Exit code 0 means that every formatted controller may start.
#[derive(Debug, clap::Args)]
pub(crate) struct FormatQuorumArgs {
    /// Every controller's node id and its directory, such as `101=/controllers/101`.
    #[arg(required = true, value_name = "NODE=DIRECTORY")]
    seats: Vec<ControllerDirectory>,
    /// The new cluster's id; a random one by default.
    #[arg(long, short = 't', allow_hyphen_values = true)]
    cluster_id: Option<String>,
    /// Also create certificates in this directory: the CA's ca.pem and ca.key, and node-ID.pem for every controller.
    /// Existing files are kept.
    #[arg(long, value_name = "DIR")]
    certificates: Option<PathBuf>,
    /// A node to issue a certificate for, with its host names, such as 1=broker-1,10.0.0.1. Certificates of controllers
    /// that are not listed are valid only for the local machine.
    #[arg(long = "member", value_name = "NODE=HOST[,HOST]", requires = "certificates")]
    members: Vec<QuorumMember>,
    #[command(flatten)]
    first_users: InitialScramUsers,
}

/// A node that `ottla format-quorum` issues a certificate for, with its host names.
#[derive(Clone, Debug, PartialEq, Eq)]
struct QuorumMember {
    node_id: BrokerId,
    hosts: Vec<String>,
}

impl FromStr for QuorumMember {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let (id, hosts) = text.split_once('=').context("expected NODE=HOST")?;
        let node_id = node_id(id)?;
        let hosts: Vec<_> = hosts.split(',').map(|host| host.trim().to_owned()).collect();
        ensure!(hosts.iter().all(|host| !host.is_empty()), "expected NODE=HOST");
        Ok(Self { node_id, hosts })
    }
}

/// One controller and its directory.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ControllerDirectory {
    node_id: BrokerId,
    dir: PathBuf,
}

impl FromStr for ControllerDirectory {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let (id, dir) = text
            .split_once('=')
            .filter(|(_, dir)| !dir.is_empty())
            .context("expected NODE=DIRECTORY")?;
        Ok(Self {
            node_id: node_id(id)?,
            dir: dir.into(),
        })
    }
}

fn node_id(text: &str) -> anyhow::Result<BrokerId> {
    let id: i32 = text
        .parse()
        .with_context(|| format!("{text:?} is not a node id"))?;
    ensure!(id >= 0, "{id} is not a node id");
    Ok(BrokerId(id))
}

impl fmt::Display for ControllerDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (controller {})", self.dir.display(), self.node_id)
    }
}

/// The state of a controller's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
enum DirectoryState {
    /// The directory is empty.
    Blank,
    /// The directory has a `meta.properties`, and a metadata log if the controller has run.
    Formatted { identity: MetaProperties, has_run: bool },
}

/// What `ottla format-quorum` does with the controllers' directories.
#[derive(Debug, PartialEq, Eq)]
enum FormatPlan {
    /// No controller has run yet. Format the empty directories, with the cluster id of the formatted ones if there are
    /// any.
    Format(Option<ClusterId>),
    /// The cluster has run, so nothing may be formatted.
    Leave,
}

impl FormatQuorumArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        if let Some(dir) = &self.certificates {
            self.certify(dir)?;
        }
        let first_credentials = self.first_users.credentials()?;
        let requested = self.cluster_id.map(ClusterId::new).transpose()?;
        let mut found = Vec::with_capacity(self.seats.len());
        for controller_dir in &self.seats {
            let state = directory_state(&controller_dir.dir)?;
            if let DirectoryState::Formatted { identity, .. } = &state {
                identity.verify(&controller_dir.dir, requested.as_ref(), controller_dir.node_id)?;
                if first_credentials.is_some() {
                    first_users::warn_not_added(&controller_dir.dir);
                }
            }
            found.push(state);
        }
        let blank = self
            .seats
            .iter()
            .zip(&found)
            .filter(|(_, state)| **state == DirectoryState::Blank);
        match plan(&found)? {
            FormatPlan::Format(known) => {
                let cluster_id = match known.or(requested) {
                    Some(id) => id,
                    None => ClusterId::new(DirectoryId::random().to_string())?,
                };
                for (controller_dir, _) in blank {
                    storage::create_dir_durably(&controller_dir.dir)
                        .with_context(|| format!("cannot create {}", controller_dir.dir.display()))?;
                    // Write the credentials first, so that every formatted directory has them.
                    if let Some(credentials) = &first_credentials {
                        credentials
                            .store(&controller_dir.dir)
                            .with_context(|| format!("cannot write to {}", controller_dir.dir.display()))?;
                    }
                    meta_properties::format(
                        &controller_dir.dir,
                        Some(&cluster_id),
                        controller_dir.node_id,
                        DirectoryId::random(),
                    )?;
                    print_line!("formatted {controller_dir} for cluster {cluster_id}");
                }
            }
            FormatPlan::Leave => {
                for (controller_dir, _) in blank {
                    eprint_line!(
                        "ottla: {controller_dir} is empty, but this cluster has run before, so its data was lost. The \
                         directory stays unformatted, and its controller will refuse to start"
                    );
                }
                print_line!("the controllers are already formatted; nothing was formatted");
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl FormatQuorumArgs {
    /// Creates the CA, and certificates for the controllers and the other listed nodes, unless they exist.
    fn certify(&self, dir: &Path) -> anyhow::Result<()> {
        let authority = certificates::authority_in(dir, "Ottla cluster CA")?;
        let mut nodes: BTreeMap<BrokerId, &[String]> = self
            .seats
            .iter()
            .map(|controller_dir| (controller_dir.node_id, [].as_slice()))
            .collect();
        nodes.extend(
            self.members
                .iter()
                .map(|member| (member.node_id, member.hosts.as_slice())),
        );
        for (node, hosts) in nodes {
            let file = dir.join(format!("node-{node}.pem"));
            certificates::issue_once(&authority, node, hosts, &file)?;
        }
        Ok(())
    }
}

/// Determines whether a controller's directory is empty or formatted. A directory that has files but no
/// `meta.properties` is an error.
fn directory_state(dir: &Path) -> anyhow::Result<DirectoryState> {
    let mut has_more = false;
    match fs::read_dir(dir) {
        Ok(entries) => {
            for entry in entries {
                let name = entry
                    .with_context(|| format!("cannot read {}", dir.display()))?
                    .file_name();
                // A separate file system has lost+found from the start, and an interrupted format leaves temporary
                // files.
                let of_format = [meta_properties::FILE_NAME, first_credentials::FILE_NAME];
                let text = name.to_string_lossy();
                has_more |= name != "lost+found" && !of_format.iter().any(|file| text.starts_with(file));
            }
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", dir.display())),
    }
    match meta_properties::load(dir)? {
        Some(identity) => Ok(DirectoryState::Formatted {
            identity,
            has_run: has_more,
        }),
        None if has_more => bail!(
            "{} has files and no {}: a new controller needs an empty directory",
            dir.display(),
            meta_properties::FILE_NAME
        ),
        None => Ok(DirectoryState::Blank),
    }
}

/// Decides what to format, from the states of all directories.
fn plan(found: &[DirectoryState]) -> anyhow::Result<FormatPlan> {
    let mut known: Option<&ClusterId> = None;
    let mut lives = false;
    for state in found {
        let DirectoryState::Formatted { identity, has_run } = state else {
            continue;
        };
        lives |= has_run;
        match (known, &identity.cluster_id) {
            (Some(one), Some(other)) if one != other => {
                bail!("the directories belong to different clusters, {one} and {other}")
            }
            (_, own) => known = own.as_ref().or(known),
        }
    }
    Ok(if lives {
        FormatPlan::Leave
    } else {
        FormatPlan::Format(known.cloned())
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::Arguments;

    #[test]
    fn a_cluster_id_may_begin_with_a_dash() {
        let id = ["--cluster-id", "-UE4OEVBNTcwNTJENDM2Qg"];
        let parses = |words: &[&str]| Arguments::try_parse_from(words.iter().copied()).is_ok();
        assert!(parses(&["ottla", "format-quorum", id[0], id[1], "101=/d"]));
        assert!(parses(&[
            "ottla",
            "format",
            id[0],
            id[1],
            "--config",
            "node.properties"
        ]));
    }

    fn quorum(root: &Path) -> FormatQuorumArgs {
        FormatQuorumArgs {
            seats: [101, 102, 103]
                .map(|id| ControllerDirectory {
                    node_id: BrokerId(id),
                    dir: root.join(id.to_string()),
                })
                .to_vec(),
            cluster_id: None,
            certificates: None,
            members: Vec::new(),
            first_users: InitialScramUsers::of(["SCRAM-SHA-256=[name=admin,password=secret]"]),
        }
    }

    fn identity(root: &Path, id: i32) -> Option<MetaProperties> {
        meta_properties::load(&root.join(id.to_string())).expect("readable")
    }

    #[test]
    fn a_new_cluster_is_formatted_completely_and_only_once() {
        let root = tempfile::tempdir().expect("temp dir");
        let root = root.path();
        assert_eq!(quorum(root).run().expect("blank directories"), ExitCode::SUCCESS);
        let first = [101, 102, 103].map(|id| identity(root, id).expect("formatted"));
        assert!(root.join("103").join(first_credentials::FILE_NAME).exists());
        assert!(first[0].cluster_id.is_some());
        assert!(
            first
                .iter()
                .all(|controller_dir| controller_dir.cluster_id == first[0].cluster_id)
        );
        assert_eq!(
            quorum(root).run().expect("formatted directories"),
            ExitCode::SUCCESS
        );
        assert_eq!(
            first,
            [101, 102, 103].map(|id| identity(root, id).expect("formatted"))
        );
    }

    #[test]
    fn certificates_are_created_once() {
        let root = tempfile::tempdir().expect("temp dir");
        let dir = root.path().join("certificates");
        let mut quorum = quorum(root.path());
        quorum.certificates = Some(dir.clone());
        quorum.members = vec!["1=broker-1,10.0.0.1".parse().expect("well formed")];
        quorum.certify(&dir).expect("made");
        let files = || {
            ["ca", "node-1", "node-101", "node-103"]
                .map(|name| fs::read(dir.join(name).with_extension("pem")).expect("there"))
        };
        let first = files();
        quorum.certify(&dir).expect("there already");
        assert_eq!(files(), first);
        assert!("1=".parse::<QuorumMember>().is_err());
    }

    #[test]
    fn an_interrupted_format_is_completed() {
        let root = tempfile::tempdir().expect("temp dir");
        let root = root.path();
        assert_eq!(quorum(root).run().expect("blank directories"), ExitCode::SUCCESS);
        fs::remove_dir_all(root.join("102")).expect("removed");
        assert_eq!(quorum(root).run().expect("nobody has run"), ExitCode::SUCCESS);
        assert_eq!(
            identity(root, 102).expect("formatted").cluster_id,
            identity(root, 101).expect("formatted").cluster_id
        );
    }

    #[test]
    fn a_lost_directory_is_not_reformatted() {
        let root = tempfile::tempdir().expect("temp dir");
        let root = root.path();
        assert_eq!(quorum(root).run().expect("blank directories"), ExitCode::SUCCESS);
        fs::create_dir(root.join("103/__cluster_metadata-0")).expect("made");
        fs::remove_file(root.join("102/meta.properties")).expect("removed");
        assert_eq!(
            quorum(root).run().expect("the others may start"),
            ExitCode::SUCCESS
        );
        assert_eq!(identity(root, 102), None);
    }

    #[test]
    fn mismatched_directories_are_rejected() {
        let root = tempfile::tempdir().expect("temp dir");
        let root = root.path();
        assert_eq!(quorum(root).run().expect("blank directories"), ExitCode::SUCCESS);

        let mut other_cluster = quorum(root);
        other_cluster.cluster_id = Some("other".to_owned());
        other_cluster.run().expect_err("another cluster's");

        let mut other_node = quorum(root);
        other_node.seats[0].node_id = BrokerId(7);
        other_node.run().expect_err("another node's");

        fs::write(root.join("103/somebody's"), "file").expect("written");
        fs::remove_file(root.join("103/meta.properties")).expect("removed");
        quorum(root).run().expect_err("files without an identity");
    }

    #[test]
    fn controller_directory_arguments_are_parsed_and_validated() {
        let controller_dir: ControllerDirectory = "101=/a=b".parse().expect("well formed");
        assert_eq!(
            (controller_dir.node_id, controller_dir.dir),
            (BrokerId(101), PathBuf::from("/a=b"))
        );
        for bad in ["", "101", "101=", "x=/a", "-1=/a"] {
            assert!(bad.parse::<ControllerDirectory>().is_err(), "{bad}");
        }
    }
}
