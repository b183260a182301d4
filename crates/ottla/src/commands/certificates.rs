//! `ottla certificates`: a certificate authority (CA) for clusters that do not have one.

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context, bail, ensure};
use protocol::BrokerId;
use security::Secret;
use transport::{Certificate, CertificateAuthority, CertificateSubject};

use super::file_writer::{PUBLIC, SECRET, write_file};
use cli::admin::timestamp;
use cli::printable::print_line;

/// The file name of the CA's certificate, for `ssl.truststore.location`.
pub(super) const AUTHORITY: &str = "ca.pem";
/// The file name of the CA's private key. Anyone who has it can issue node certificates.
pub(super) const AUTHORITY_KEY: &str = "ca.key";
/// The default host names in a node's certificate.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
pub(super) const DAY: Duration = Duration::from_hours(24);
/// The default validity of a certificate, in days.
pub(super) const VALID_DAYS: u32 = 825;
/// The default validity of a CA, in days.
pub(super) const AUTHORITY_DAYS: u32 = 3650;

/// Make a certificate authority for a cluster, and certificates for its nodes and clients.
#[derive(Debug, clap::Args)]
pub(crate) struct CertificatesArgs {
    #[command(subcommand)]
    command: CertificatesCommand,
}

#[derive(Debug, clap::Subcommand)]
enum CertificatesCommand {
    /// Create a certificate authority (CA): the public ca.pem, and the secret ca.key that signs certificates.
    #[command(after_help = "Example:\n  ottla certificates create-authority --authority ca")]
    CreateAuthority {
        /// The directory for the CA's files.
        #[arg(long, value_name = "DIR")]
        authority: PathBuf,
        /// The CA certificate's validity in days.
        #[arg(long, default_value_t = AUTHORITY_DAYS, value_name = "DAYS")]
        days: u32,
    },
    /// Issue a certificate and its key in one PEM file, for use as `ssl.keystore.location`.
    #[command(
        after_help = "Example:\n  ottla certificates issue --authority ca --node 1 --host broker-1 --out node-1.pem"
    )]
    Issue {
        /// The CA's directory.
        #[arg(long, value_name = "DIR")]
        authority: PathBuf,
        /// The output file for the key and certificate. An existing file is replaced, and running nodes reload it.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Issue the certificate for the node with this node.id.
        #[arg(long, value_name = "ID", required_unless_present = "name")]
        node: Option<i32>,
        /// Issue the certificate for this client. Its principal is User:CN=NAME.
        #[arg(long, conflicts_with = "node")]
        name: Option<String>,
        /// A host name or IP address to include in the certificate. May be repeated.
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// The certificate's validity in days.
        #[arg(long, default_value_t = VALID_DAYS, value_name = "DAYS")]
        days: u32,
    },
    /// Show a certificate's principal, as used in ACLs and super.users, and its names, issuer and expiry.
    #[command(after_help = "Example:\n  ottla certificates show node-1.pem")]
    Show {
        /// A PEM file with a certificate.
        file: PathBuf,
    },
}

impl CertificatesArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        match self.command {
            CertificatesCommand::CreateAuthority { authority, days } => {
                create_authority(&authority, "Ottla CA", days)?;
                print_line!(
                    "created a CA in {}. Keep {AUTHORITY_KEY} away from nodes and clients",
                    authority.display()
                );
            }
            CertificatesCommand::Issue {
                authority,
                out,
                node,
                name,
                hosts,
                days,
            } => {
                let authority = load_authority(&authority)?;
                let holder = match (node, name) {
                    (Some(node), _) => node_holder(BrokerId(node), hosts)?,
                    (None, Some(name)) => CertificateSubject {
                        name,
                        hosts,
                        node: None,
                    },
                    (None, None) => bail!("specify the certificate's subject with --node or --name"),
                };
                issue(&authority, &holder, days, &out)?;
                print_line!("wrote {}", out.display());
            }
            CertificatesCommand::Show { file } => show(&file)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Creates a certificate authority (CA) in a directory that has none.
pub(super) fn create_authority(dir: &Path, name: &str, days: u32) -> anyhow::Result<CertificateAuthority> {
    let key = dir.join(AUTHORITY_KEY);
    ensure!(
        !key.exists(),
        "{} exists: this directory already has a CA",
        key.display()
    );
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let authority = CertificateAuthority::create(name, DAY * days)?;
    write_file(&dir.join(AUTHORITY), authority.certificate(), PUBLIC, None)?;
    write_file(&key, authority.key().expose(), SECRET, None)?;
    Ok(authority)
}

/// Loads the CA from a directory, or creates it if there is none.
pub(super) fn authority_in(dir: &Path, name: &str) -> anyhow::Result<CertificateAuthority> {
    if dir.join(AUTHORITY_KEY).exists() {
        load_authority(dir)
    } else {
        create_authority(dir, name, AUTHORITY_DAYS)
    }
}

fn load_authority(dir: &Path) -> anyhow::Result<CertificateAuthority> {
    let read = |name: &str| {
        let path = dir.join(name);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    };
    let key = Secret::new(read(AUTHORITY_KEY)?);
    Ok(CertificateAuthority::from_pem(&read(AUTHORITY)?, &key)?)
}

/// The subject of a node's certificate. Without hosts, it is valid only for the local machine.
pub(super) fn node_holder(node: BrokerId, mut hosts: Vec<String>) -> anyhow::Result<CertificateSubject> {
    ensure!(node.get() >= 0, "{node} is not a node id");
    if hosts.is_empty() {
        hosts = LOCAL.map(str::to_owned).to_vec();
    }
    Ok(CertificateSubject {
        name: format!("node {node}"),
        hosts,
        node: Some(node),
    })
}

/// Issues a certificate for a node, unless its certificate file already exists.
pub(super) fn issue_once(
    authority: &CertificateAuthority,
    node: BrokerId,
    hosts: &[String],
    out: &Path,
) -> anyhow::Result<()> {
    if out.exists() {
        return Ok(());
    }
    issue(authority, &node_holder(node, hosts.to_vec())?, VALID_DAYS, out)
}

fn issue(
    authority: &CertificateAuthority,
    holder: &CertificateSubject,
    days: u32,
    out: &Path,
) -> anyhow::Result<()> {
    let issued = authority.issue(holder, DAY * days)?;
    write_file(out, issued.key_store().expose(), SECRET, None)
}

fn show(file: &Path) -> anyhow::Result<()> {
    let pem = fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let certificate = Certificate::first_of(&pem).with_context(|| file.display().to_string())?;
    print_line!("principal: User:{}", certificate.subject);
    if let Some(node) = certificate.node() {
        print_line!("node: {node}");
    }
    let names: Vec<_> = certificate.alternative_names.iter().map(String::as_str).collect();
    print_line!("for: {}", names.join(", "));
    print_line!("issuer: {}", certificate.issuer);
    print_line!(
        "expires: {}",
        timestamp::format(certificate.not_after.saturating_mul(1000))
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn issued_certificates_match_the_ca_files() {
        let dir = tempfile::tempdir().expect("a folder");
        let dir = dir.path();
        create_authority(dir, "test", 1).expect("a new folder");
        create_authority(dir, "test", 1).expect_err("another one in the same place");
        let authority = authority_in(dir, "test").expect("there");
        let out = dir.join("node.pem");
        issue_once(&authority, BrokerId(7), &["broker-7".to_owned()], &out).expect("issued");
        let first = fs::read(&out).expect("there");
        issue_once(&authority, BrokerId(7), &[], &out).expect("there already");
        assert_eq!(fs::read(&out).expect("there"), first);
        let certificate = Certificate::first_of(&first).expect("readable");
        assert_eq!(certificate.node(), Some(BrokerId(7)));
        assert!(certificate.alternative_names.contains("broker-7"));
        for secret in [&out, &dir.join(AUTHORITY_KEY)] {
            let mode = fs::metadata(secret).expect("there").permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
    }
}
