//! `ottla setup`: installs a bundle on its machine.
//!
//! Every check comes before the first write, and each write can be repeated, so another run completes an interrupted one.
//! Only an empty directory is formatted. A controller may bootstrap a quorum only if nothing on the machine shows an
//! earlier run, and even then it does so only together with two other empty controllers.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use cli::printable::print_line;
use controller::first_credentials::InitialScramCredentials;
use metadata::configs::{list_items, node_keys};
use protocol::{ClusterId, DirectoryId};
use security::acl::{AclBinding, CLUSTER, Operation, PatternType, Permission, ResourceType};
use security::scram::ScramMechanism;
use security::tls::{KeyStore, TrustStore};
use security::{Principal, Secret};
use serde::{Deserialize, Serialize};
use storage::format::meta_properties::{self, MetaPropertiesError};
use transport::ClientTls;

use super::bundle::{self, AdministratorKeys, Bundle, BundleIdentity};
use super::node_files::{BOOTSTRAP_SERVERS, BundledNode, Role};
use super::{ADMINISTRATOR, IF_NEVER_RUN, SCRAPER, mounts, properties_text, services};
use crate::commands::certificates::AUTHORITY;
use crate::commands::file_writer::{Owner, PUBLIC, SECRET, write_file};
use crate::commands::initial_quorum::InitialQuorum;
use crate::commands::{auto_format, format};
use crate::config::{self, NodeConfig};

/// The file of the last [`Installation`]. It is not on the data disk, so it outlasts that disk.
const INSTALLED: &str = "machine.json";
const MAX_BUNDLE_BYTES: u64 = 1 << 20;

/// The arguments of `ottla setup`.
#[derive(Debug, clap::Args)]
pub(crate) struct SetupArgs {
    /// This machine's bundle from `ottla init`, or - for standard input.
    bundle: PathBuf,
    /// The directory in which the nodes keep their data. Later runs use the directories that the nodes' files name.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/ottla")]
    data_dir: PathBuf,
    /// Neither enable nor start the systemd units.
    #[arg(long)]
    no_start: bool,
    /// The directory for the nodes' properties files and certificates.
    #[arg(long, value_name = "DIR", default_value = "/etc/ottla", requires = "no_start")]
    config_dir: PathBuf,
    /// The user that runs the nodes.
    #[arg(long, default_value = "ottla", requires = "no_start")]
    user: String,
    /// Accept a bundle that is older than the installed one, skips a step of a new CA, or is another machine's. Data is
    /// never overwritten.
    #[arg(long)]
    force: bool,
    /// Use empty data directories although the disk that an earlier run found there is no longer mounted.
    #[arg(long)]
    forget_disks: bool,
}

/// What a machine remembers of its last set-up.
#[derive(Serialize, Deserialize)]
struct Installation {
    #[serde(flatten)]
    identity: BundleIdentity,
    /// Where the disks of the nodes' directories have been mounted.
    #[serde(default)]
    mount_points: BTreeSet<PathBuf>,
}

/// What the machine has of one node.
struct FoundNode<'a> {
    node: BundledNode<'a>,
    /// Whether its properties file is from an earlier run.
    keeps_file: bool,
    /// The controller's metadata log belongs in the first.
    directories: Vec<PathBuf>,
    is_empty: bool,
}

impl SetupArgs {
    pub(crate) fn run(mut self) -> anyhow::Result<ExitCode> {
        let bundle = read_bundle(&self.bundle)?;
        let identity = &bundle.identity;
        let cluster_id = ClusterId::new(&identity.cluster_id)?;
        ensure!(
            config::resolves_to_this_machine(&identity.host),
            "the bundle is for {}, which is not an address or a name of this machine. Use this machine's bundle, or give \
             its address to `ottla init` with --add or --replace. {IF_NEVER_RUN}",
            identity.host
        );
        let owner = services::account(&self.user)?;
        if !self.no_start {
            services::check_systemd()?;
        }
        self.config_dir = std::path::absolute(&self.config_dir)?;
        self.data_dir = std::path::absolute(&self.data_dir)?;
        ensure!(
            self.data_dir.to_str().is_some_and(|path| !path.contains(',')),
            "--data-dir {} must be UTF-8 without a comma",
            self.data_dir.display()
        );
        create_for_all(&self.config_dir)?;
        let lock = File::open(&self.config_dir).and_then(|dir| dir.lock().map(|()| dir));
        let _lock = lock.with_context(|| format!("cannot lock {}", self.config_dir.display()))?;

        let earlier = self.installed(identity)?;
        let installed = earlier
            .as_ref()
            .map(|known| &known.identity)
            .filter(|known| known.is_same_machine(identity));
        let nodes = BundledNode::all_of(&bundle).into_iter();
        let nodes = nodes.map(|node| self.find(node, &cluster_id, installed.is_some()));
        let nodes: Vec<FoundNode<'_>> = nodes.collect::<anyhow::Result<_>>()?;
        let has_moved = installed.is_some_and(|known| known.host != identity.host);
        let is_first_run = installed.is_none() && nodes.iter().all(|found| found.is_empty);
        let mut mount_points = earlier
            .filter(|_| !self.forget_disks)
            .map_or_default(|known| known.mount_points);
        // A controller that was formatted on the bare mount point would take the vote of the one on the disk.
        for dir in nodes
            .iter()
            .filter(|found| found.is_empty)
            .flat_map(|found| &found.directories)
        {
            mounts::check_mounted(dir, &mount_points)?;
        }

        // A running node loads its key store only once the trust store has the issuer.
        write_file(
            &self.config_dir.join(AUTHORITY),
            &bundle.trust_store,
            PUBLIC,
            None,
        )?;
        for found in &nodes {
            let key_store = found.node.file(&self.config_dir, "pem");
            write_file(&key_store, found.node.key_store, SECRET, Some(owner))?;
            self.write_properties(found, has_moved)?;
        }
        print_line!(
            "installed the certificates of {} in {}",
            identity.host,
            self.config_dir.display()
        );
        for found in nodes.iter().filter(|found| found.is_empty) {
            for dir in &found.directories {
                create_for_all(dir)?;
                lchown(dir, Some(owner.user), Some(owner.group))
                    .with_context(|| format!("cannot give {} to {}", dir.display(), self.user))?;
            }
            if found.node.role == Role::Controller {
                let administrator = bundle.first_administrator.clone().filter(|_| is_first_run);
                format_controller(found, &cluster_id, administrator, owner)?;
            }
        }
        let directories = nodes.iter().flat_map(|found| &found.directories);
        mount_points.extend(directories.filter_map(|dir| mounts::mount_point_of(dir)));
        let installation = Installation {
            identity: identity.clone(),
            mount_points,
        };
        write_file(
            &self.config_dir.join(INSTALLED),
            bundle::encode(&installation)?,
            PUBLIC,
            None,
        )?;

        for found in &nodes {
            let (role, id) = (found.node.role, found.node.id);
            let file = found.node.file(&self.config_dir, "properties");
            NodeConfig::from_properties(config::load(Some(&file), &[])?)
                .with_context(|| file.display().to_string())?;
            if self.no_start {
                print_line!(
                    "{} {id} runs as {} with: ottla server --config {}",
                    role.name(),
                    self.user,
                    file.display()
                );
            } else {
                // Otherwise the node has nothing new to read but its certificates, which it reloads.
                services::start(
                    role,
                    &identity.host,
                    found.is_empty || !found.keeps_file || has_moved,
                )?;
                print_line!("{} {id} is running", role.name());
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    /// This machine's earlier set-up. Fails if `next` must not follow it, unless `--force` is given.
    fn installed(&self, next: &BundleIdentity) -> anyhow::Result<Option<Installation>> {
        let file = self.config_dir.join(INSTALLED);
        let context = || format!("cannot read {}", file.display());
        let Some(bytes) = storage::read_if_present(&file).with_context(context)? else {
            return Ok(None);
        };
        let installed = bundle::decode::<Installation>(&bytes).with_context(context);
        if self.force {
            // A damaged file still shows that this is not the first run.
            return Ok(Some(installed.unwrap_or_else(|_| Installation {
                identity: next.clone(),
                mount_points: BTreeSet::new(),
            })));
        }
        let checked =
            installed.and_then(|installed| next.check_follows(&installed.identity).map(|()| Some(installed)));
        checked.map_err(|error| {
            anyhow::anyhow!("{error:#}. Nothing was changed. --force installs the bundle anyway")
        })
    }

    /// Fails if the node's directories, or those of a file that would be replaced, have data that is not the node's.
    fn find<'a>(
        &self,
        node: BundledNode<'a>,
        cluster_id: &ClusterId,
        is_installed: bool,
    ) -> anyhow::Result<FoundNode<'a>> {
        let file = node.file(&self.config_dir, "properties");
        let (mut directories, mut keeps_file) = (vec![self.data_dir.join(node.role.name())], false);
        if file.try_exists()? {
            let values = config::load(Some(&file), &[])?.values;
            let listed = |key: &str| values.get(key).map_or_default(|value| list_items(value));
            let mut named = listed(node_keys::LOG_DIRS.name);
            if named.is_empty() {
                named = listed(node_keys::LOG_DIR.name);
            }
            if node.role == Role::Controller {
                named = [listed(node_keys::METADATA_LOG_DIR.name), named].concat();
            }
            let named: Vec<PathBuf> = named.into_iter().map(PathBuf::from).collect();
            // The package's own file is back if the package was purged and installed again.
            keeps_file = is_installed && values.contains_key(BOOTSTRAP_SERVERS) && !named.is_empty();
            if keeps_file {
                directories = named;
            } else {
                for dir in named.iter().filter(|dir| !directories.contains(dir)) {
                    ensure!(
                        auto_format::ensure_empty(dir).is_ok()
                            && !dir.join(meta_properties::FILE_NAME).exists(),
                        "{} configures a node that has data in {}, so nothing was changed. If that node is no longer needed, \
                         stop it and remove the file",
                        file.display(),
                        dir.display()
                    );
                }
            }
        }
        let mut is_empty = true;
        for dir in &directories {
            is_empty &= is_unused(dir, &node, cluster_id, keeps_file).context("nothing was changed")?;
        }
        Ok(FoundNode {
            node,
            keeps_file,
            directories,
            is_empty,
        })
    }

    fn write_properties(&self, found: &FoundNode<'_>, has_moved: bool) -> anyhow::Result<()> {
        let (node, file) = (&found.node, found.node.file(&self.config_dir, "properties"));
        let context = || format!("cannot read {}", file.display());
        let old = storage::read_if_present(&file).with_context(context)?;
        let mut settings = vec![node.controllers()];
        if has_moved {
            settings.extend(node.placement());
        }
        let new = match &old {
            Some(old) if found.keeps_file => properties_text::with_values(old, &settings),
            _ => node
                .properties(&self.config_dir, &found.directories[0])
                .into_bytes(),
        };
        match old {
            Some(old) if old == new => return Ok(()),
            // The operator may have added secrets, and restricted the file.
            Some(_) if found.keeps_file => {
                let known = fs::metadata(&file).with_context(context)?;
                let owner = Owner {
                    user: known.uid(),
                    group: known.gid(),
                };
                write_file(&file, new, known.mode() & 0o777, Some(owner))?;
            }
            Some(old) => {
                write_file(&file.with_extension("properties.before-setup"), old, SECRET, None)?;
                write_file(&file, new, PUBLIC, None)?;
            }
            None => write_file(&file, new, PUBLIC, None)?,
        }
        print_line!("wrote {}", file.display());
        Ok(())
    }
}

fn read_bundle(path: &Path) -> anyhow::Result<Bundle> {
    let read = || {
        let input: Box<dyn Read> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(File::open(path)?)
        };
        let mut bytes = Vec::new();
        input.take(MAX_BUNDLE_BYTES).read_to_end(&mut bytes)?;
        let bundle: Bundle = bundle::decode(&bytes)?;
        for node in BundledNode::all_of(&bundle) {
            let keys = KeyStore::Inline {
                key: Secret::new(node.key_store),
                chain: Secret::new(""),
            };
            ClientTls::new(
                Some(keys),
                TrustStore::Inline(Secret::new(bundle.trust_store.as_str())),
            )?;
        }
        anyhow::Ok(bundle)
    };
    read().with_context(|| format!("cannot use {} as a bundle of `ottla init`", path.display()))
}

/// Whether the directory has no data. Fails if it has data that is not this node's.
fn is_unused(
    dir: &Path,
    node: &BundledNode<'_>,
    cluster_id: &ClusterId,
    is_installed: bool,
) -> anyhow::Result<bool> {
    // A broker handles its own failed or damaged disks, and they must not keep its certificate from being renewed.
    let is_left_to_node = is_installed && node.role == Role::Broker;
    match meta_properties::load(dir) {
        Ok(Some(found)) => {
            found.verify(dir, Some(cluster_id), node.id)?;
            Ok(false)
        }
        Ok(None) => match auto_format::ensure_empty(dir) {
            Err(_) if is_left_to_node => Ok(false),
            checked => checked.map(|()| true),
        },
        Err(MetaPropertiesError::Io { .. } | MetaPropertiesError::Malformed { .. }) if is_left_to_node => {
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

/// With the `administrator`'s keys, the controller may bootstrap the quorum. Otherwise it can only join one.
fn format_controller(
    found: &FoundNode<'_>,
    cluster_id: &ClusterId,
    administrator: Option<AdministratorKeys>,
    owner: Owner,
) -> anyhow::Result<()> {
    let (dir, id) = (&found.directories[0], found.node.id);
    let scraper = AclBinding {
        resource_type: ResourceType::Cluster,
        pattern_type: PatternType::Literal,
        resource_name: CLUSTER.to_owned(),
        principal: Principal::user(&format!("CN={SCRAPER}")),
        host: "*".to_owned(),
        operation: Operation::Describe,
        permission: Permission::Allow,
    };
    let credentials = administrator.map(|keys| {
        InitialScramCredentials::new([(ADMINISTRATOR, ScramMechanism::Sha512, &keys.into())])
            .with_acl(&scraper)
    });
    let (quorum, purpose) = match credentials {
        Some(_) => (
            InitialQuorum::Configured,
            "A new cluster starts once all three controllers run",
        ),
        None => (
            InitialQuorum::Joins,
            "It joins the running controllers, and never starts a new cluster",
        ),
    };
    // The nodes' user may have left links in the directory, which root must not write through. So the files are made elsewhere.
    let staging = tempfile::tempdir().context("cannot create a temporary directory")?;
    format::prepare_controller(staging.path(), &quorum, credentials.as_ref())?;
    meta_properties::format(staging.path(), Some(cluster_id), id, DirectoryId::random())?;
    let names = fs::read_dir(staging.path())?.map(|entry| entry.map(|entry| entry.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    // A directory counts as formatted once it has this file.
    names.sort_by_key(|name| name == meta_properties::FILE_NAME);
    for name in names {
        write_file(
            &dir.join(&name),
            fs::read(staging.path().join(&name))?,
            SECRET,
            Some(owner),
        )?;
    }
    print_line!("formatted {} for controller {id}. {purpose}", dir.display());
    Ok(())
}

/// Creates a directory and its parents so that the nodes' user can enter them, whatever root's umask is.
fn create_for_all(dir: &Path) -> anyhow::Result<()> {
    let missing: Vec<&Path> = dir.ancestors().take_while(|path| !path.exists()).collect();
    let open = |path| fs::set_permissions(path, Permissions::from_mode(0o755));
    storage::create_dir_durably(dir)
        .and_then(|()| missing.into_iter().try_for_each(open))
        .with_context(|| format!("cannot create {}", dir.display()))
}
