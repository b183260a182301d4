//! `ottla config check`: reports how a node would read its configuration, without starting or writing anything.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Context;
use cli::{error_message, printable::print_line};
use metadata::configs::{DIFFERENT_DEFAULTS, KafkaDefaultDifference};
use protocol::ClusterId;
use serde::Serialize;
use storage::format::meta_properties;
use transport::{NodeSecurity, ServerTls};

use super::{auto_format::METADATA_LOG, format};
use crate::config::{self, ConfigLayers, IgnoredConfigEntry, NodeConfig, Properties};

/// Work with a node's configuration file.
#[derive(Debug, clap::Args)]
pub(crate) struct Config {
    #[command(subcommand)]
    action: ConfigSubcommand,
}

#[derive(Debug, clap::Subcommand)]
enum ConfigSubcommand {
    /// Report which keys are applied, ignored or rejected, and which defaults differ from Kafka's.
    ///
    /// The check reads environment variables as `ottla server` does. It does not start the node or write any file. The
    /// exit code is 1 if the node would not start with this configuration and the present contents of its directories. It assumes that
    /// empty directories will be formatted, and does not bind the ports.
    #[command(after_help = "Example:\n  ottla config check server.properties")]
    Check(ConfigCheckArgs),
    /// Write a label of a Kubernetes node to a file, from which a config provider can read broker.rack.
    #[command(
        after_help = "Example:\n  ottla config kubernetes-rack --node worker-1 --host 10.96.0.1 --port 443 --credentials account --out rack"
    )]
    KubernetesRack(cli::kubernetes_rack::KubernetesRackArgs),
    /// Catches the subcommands of `ottla configs`.
    #[command(hide = true, alias = "alter", disable_help_flag = true)]
    Describe {
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
struct ConfigCheckArgs {
    /// The node's properties file. Without it, only the environment is read.
    file: Option<PathBuf>,
    /// Override a key of the file.
    #[arg(long = "set", visible_alias = "override", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// The output format.
    #[arg(long, value_enum, default_value_t = ConfigCheckOutputFormat::Table)]
    output: ConfigCheckOutputFormat,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum ConfigCheckOutputFormat {
    /// A human-readable table.
    Table,
    /// JSON, for scripts.
    Json,
}

#[derive(Debug, Default, Serialize)]
struct ConfigCheckReport {
    applied: Vec<AppliedConfigEntry>,
    ignored: Vec<IgnoredConfigEntry>,
    /// The defaults that apply to this node and differ from Kafka's.
    different_defaults: Vec<KafkaDefaultDifferenceEntry>,
    notices: Vec<String>,
    rejected: Vec<String>,
}

#[derive(Debug, Serialize)]
struct AppliedConfigEntry {
    key: String,
    /// The key's value. Secrets, and values from config providers, are hidden.
    value: String,
    source: String,
}

#[derive(Debug, Serialize)]
struct KafkaDefaultDifferenceEntry {
    key: &'static str,
    kafka: &'static str,
    ottla: &'static str,
}

impl Config {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let check = match self.action {
            ConfigSubcommand::Check(check) => check,
            ConfigSubcommand::KubernetesRack(rack) => return rack.run(),
            ConfigSubcommand::Describe { arguments } => anyhow::bail!(
                "`ottla config` checks a node's file. For a running cluster, use `ottla configs describe` or `ottla configs \
                 alter`{}",
                if arguments.is_empty() {
                    ""
                } else {
                    " with the same options"
                }
            ),
        };
        let report = ConfigCheckReport::of(config::layers(check.file.as_deref(), &check.settings));
        match check.output {
            ConfigCheckOutputFormat::Table => report.print(),
            ConfigCheckOutputFormat::Json => {
                for line in serde_json::to_string_pretty(&report)?.lines() {
                    print_line!("{line}");
                }
            }
        }
        Ok(if report.rejected.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}

impl ConfigCheckReport {
    fn of(layers: anyhow::Result<ConfigLayers>) -> Self {
        let (properties, mut errors) = match layers {
            Ok(layers) => layers.evaluate(),
            Err(error) => (Properties::default(), vec![error]),
        };
        let mut report = Self::of_keys(&properties);
        // A rejected key is missing from the rest, which would cause misleading errors.
        if errors.is_empty() {
            match NodeConfig::from_properties(properties) {
                Ok(node) => errors = report.check_node(&node),
                Err(error) => errors.push(error),
            }
        }
        report.rejected = errors.iter().map(error_message).collect();
        report
    }

    fn of_keys(properties: &Properties) -> Self {
        let sensitive = properties.sensitive_keys();
        let applied = properties
            .values
            .iter()
            .filter(|(key, _)| !properties.has_no_effect(key));
        let applied = applied.map(|(key, value)| AppliedConfigEntry {
            key: key.clone(),
            value: if sensitive.contains(key) {
                metadata::configs::HIDDEN
            } else {
                value
            }
            .to_owned(),
            source: properties.sources.get(key).unwrap_or("derived").to_owned(),
        });
        let without_effect = properties.without_effect.iter();
        let without_effect =
            without_effect.map(|key| IgnoredConfigEntry::new(key, "it has no effect in Ottla"));
        let variables = properties.strange_variables.iter();
        let variables =
            variables.map(|name| IgnoredConfigEntry::new(name, "it matches no configuration key"));
        let differences = DIFFERENT_DEFAULTS
            .iter()
            .filter(|default| !properties.values.contains_key(default.key));
        Self {
            applied: applied.collect(),
            ignored: without_effect
                .chain(properties.ignored.clone())
                .chain(variables)
                .collect(),
            different_defaults: differences
                .map(
                    |&KafkaDefaultDifference { key, kafka, ottla }| KafkaDefaultDifferenceEntry {
                        key,
                        kafka,
                        ottla,
                    },
                )
                .collect(),
            notices: properties.notices.clone(),
            rejected: Vec::new(),
        }
    }

    /// Checks the node's directories and key stores. Returns the errors that would prevent the node from starting.
    fn check_node(&mut self, node: &NodeConfig) -> Vec<anyhow::Error> {
        self.notices = node.notices();
        let mut errors = Vec::from_iter(format::reject_kafka_directories(node).err());
        errors.extend(format::reject_misplaced_metadata_log(node).err());
        errors.extend(self.check_bootstrap(node).err());
        let auto_format = node.properties.auto_format.as_ref();
        let cluster_id = auto_format.and_then(|settings| settings.cluster_id.as_deref());
        let cluster_id =
            cluster_id.and_then(|id| ClusterId::new(id).map_err(|error| errors.push(error.into())).ok());
        for dir in format::directories(node) {
            let is_controllers = node
                .controller
                .as_ref()
                .is_some_and(|controller| controller.log_dir == dir);
            match meta_properties::load(&dir) {
                Ok(Some(found)) => errors.extend(
                    found
                        .verify(&dir, cluster_id.as_ref(), node.node_id)
                        .err()
                        .map(Into::into),
                ),
                Ok(None) if is_controllers && auto_format.is_none() => self.notices.push(format!(
                    "{} is not formatted: run `ottla format` before the first start, unless `ottla import kafka` will fill it",
                    dir.display()
                )),
                Ok(None) => {}
                Err(error) => errors.push(error.into()),
            }
        }
        errors.extend(NodeSecurity::load(&node.node_security).err().map(Into::into));
        for listener in node.broker.iter().flat_map(|broker| &broker.listeners) {
            let loaded = listener.tls.clone().map(ServerTls::new).transpose();
            errors.extend(
                loaded
                    .with_context(|| format!("listener {}", listener.name))
                    .err(),
            );
        }
        errors
    }

    /// Fails if the controller would have to start a new cluster, with settings that only an existing one tolerates.
    fn check_bootstrap(&mut self, node: &NodeConfig) -> anyhow::Result<()> {
        let (blockers, auto_format) = (&node.properties.bootstrap_blockers, &node.properties.auto_format);
        let Some(controller) = node.controller.as_ref().filter(|_| !blockers.is_empty()) else {
            return Ok(());
        };
        let dir = &controller.log_dir;
        let is_new = controller::needs_bootstrap(dir, &dir.join(METADATA_LOG));
        let is_new = is_new.with_context(|| format!("cannot read {}", dir.display()))?;
        if is_new
            && !auto_format
                .as_ref()
                .is_some_and(|settings| settings.no_initial_controllers)
        {
            self.notices
                .retain(|notice| !blockers.iter().any(|blocker| notice.starts_with(blocker)));
            anyhow::bail!(
                "this controller does not start a new cluster: {}",
                blockers.join("; ")
            );
        }
        Ok(())
    }

    fn print(&self) {
        let applied = self.applied.iter();
        section(
            "Applied",
            applied.map(|one| format!("{}={}  ({})", one.key, one.value, one.source)),
        );
        section(
            "Ignored",
            self.ignored
                .iter()
                .map(|one| format!("{}: {}", one.name, one.reason)),
        );
        let defaults = self.different_defaults.iter();
        section(
            "Defaults that differ from Kafka's",
            defaults.map(|one| format!("{}: {} (Kafka: {})", one.key, one.ottla, one.kafka)),
        );
        section("Notices", self.notices.iter().cloned());
        section("Rejected", self.rejected.iter().cloned());
        print_line!(
            "{} applied, {} ignored, {} rejected",
            self.applied.len(),
            self.ignored.len(),
            self.rejected.len()
        );
    }
}

fn section(title: &str, lines: impl ExactSizeIterator<Item = String>) {
    if lines.len() > 0 {
        print_line!("{title}:");
        for line in lines {
            print_line!("  {line}");
        }
        print_line!("");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(dir: &std::path::Path, more: &[&str]) -> ConfigCheckReport {
        let log_dirs = format!("log.dirs={}", dir.display());
        let sound = [
            "process.roles=broker",
            "node.id=1",
            "controller.quorum.voters=2@127.0.0.1:1",
            &log_dirs,
        ];
        let settings: Vec<String> = sound
            .iter()
            .chain(more)
            .map(|&setting| setting.to_owned())
            .collect();
        ConfigCheckReport::of(ConfigLayers::default().with_settings(&settings))
    }

    #[test]
    fn every_key_is_applied_ignored_or_rejected() {
        let dir = tempfile::tempdir().expect("temp dir");
        let report = report(
            dir.path(),
            &[
                "min.insync.replicas=1",
                "ssl.key.password=MARKER",
                "num.network.threads=3",
                "confluent.balancer.enable=true",
                "listener.name.absent.ssl.client.auth=none",
                "super.user=User:a",
                "log.retention.hours=long",
            ],
        );
        let applied: Vec<_> = report.applied.iter().map(|one| one.key.as_str()).collect();
        assert_eq!(
            applied,
            [
                "controller.quorum.voters",
                "log.dirs",
                "min.insync.replicas",
                "node.id",
                "process.roles",
                "ssl.key.password"
            ]
        );
        assert_eq!(
            (report.ignored.len(), report.rejected.len()),
            (3, 2),
            "{report:?}"
        );
        let differs = |key| report.different_defaults.iter().any(|one| one.key == key);
        assert!(differs("log.flush.interval.messages") && !differs("min.insync.replicas"));
        assert!(!format!("{report:?}").contains("MARKER"));
    }

    #[test]
    fn a_remote_controller_causes_a_notice_and_the_internal_port_stays_on_loopback() {
        let dir = tempfile::tempdir().expect("temp dir");
        // An address from the range that is reserved for documentation.
        let remote = "controller.quorum.voters=2@192.0.2.1:1";
        let named = "inter.broker.listener.name=PLAINTEXT";
        let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        for (more, advice) in [
            (&[remote][..], Some(named)),
            (&[remote, authorizer], Some("a listener for nodes")),
            (&[remote, named], None),
            (&[remote, "ottla.inter.broker.listener.clients=true"], None),
            (&[remote, "listeners=PLAINTEXT://:9092,INTERNAL://:19092"], None),
            (&["controller.quorum.voters=2@localhost:1"], None),
        ] {
            let report = report(dir.path(), more);
            assert_eq!(report.rejected, [""; 0]);
            let notices = report.notices.concat();
            assert_eq!(
                notices.contains("only on 127.0.0.1:19092"),
                advice.is_some(),
                "{more:?}"
            );
            assert!(advice.is_none_or(|advice| notices.contains(advice)), "{notices}");
        }
    }

    #[test]
    fn conflicting_keys_and_kafka_directories_are_rejected() {
        let dir = tempfile::tempdir().expect("temp dir");
        assert_eq!(report(dir.path(), &[]).rejected, [""; 0]);
        assert!(report(dir.path(), &["advertised.listeners=OTHER://a:1"]).rejected[0].contains("OTHER"));
        std::fs::write(dir.path().join("meta.properties"), "version=0\nbroker.id=1\n").expect("written");
        assert!(report(dir.path(), &[]).rejected[0].contains("Apache Kafka"));
    }

    #[test]
    fn a_catalog_url_with_credentials_is_rejected_and_hidden() {
        let dir = tempfile::tempdir().expect("temp dir");
        for setting in [
            "ottla.iceberg.catalog.url=https://id:MARKER@localhost",
            "ottla.iceberg.catalog.oauth.url=https://localhost/?secret=MARKER",
        ] {
            let report = report(dir.path(), &[setting]);
            assert!(report.rejected[0].contains("without credentials"));
            assert!(!format!("{report:?}").contains("MARKER"));
        }
    }

    #[test]
    fn passwords_in_urls_are_hidden() {
        let dir = tempfile::tempdir().expect("temp dir");
        let report = report(
            dir.path(),
            &[
                "ottla.tier.url=s3://id:MARKER@bucket",
                "ottla.tier.endpoint=http://localhost/?sig=MARKER",
            ],
        );
        assert_eq!(report.rejected.len(), 1);
        assert!(!format!("{report:?}").contains("MARKER"));
    }
}
