//! `ottla mirror create`.

use std::process::ExitCode;

use protocol::grpc::v1::{CreateMirrorLinkRequest, MirrorLinkSettings};

use super::status::print_not_copied;
use super::{LinkArgs, describe};
use crate::admin::output::OutputTable;
use crate::admin::{AuthenticatedAdminClient, OutputFormat, response_of};
use crate::printable::eprint_line;

#[derive(Debug, clap::Args)]
pub(in crate::admin::mirror) struct CreateArgs {
    #[command(flatten)]
    link: LinkArgs,
    /// A client properties file with the source's bootstrap.servers and credentials. The brokers read it, so it must be
    /// at this absolute path on each of them.
    #[arg(long, value_name = "FILE", required_unless_present = "source_servers")]
    source_config: Option<String>,
    /// The brokers of a source that needs neither TLS nor SASL, as host:port,host:port.
    #[arg(long, value_name = "SERVERS", conflicts_with = "source_config")]
    source_servers: Option<String>,
    /// A regular expression that a topic's whole name must match. [default: all but the internal topics]
    #[arg(long, value_name = "REGEX")]
    topics: Option<String>,
    /// A regular expression for topics to leave out.
    #[arg(long, value_name = "REGEX")]
    exclude_topics: Option<String>,
    /// A regular expression for the groups whose offsets and settings are copied. [default: all]
    #[arg(long, value_name = "REGEX")]
    groups: Option<String>,
    /// The replication factor of the mirror topics. [default: the source's, up to the number of brokers]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    replication_factor: Option<i32>,
    /// The bytes per second that each broker may fetch, with an optional suffix K, M or G. [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = bytes_per_second)]
    rate_limit: Option<u64>,
    /// Keep records that the source deletes, and copy retention.ms and retention.bytes only when a topic is created.
    #[arg(long)]
    own_retention: bool,
    /// Do not copy ACLs.
    #[arg(long)]
    skip_acls: bool,
    /// Create the link even if this cluster lets clients read what the source's authorizer keeps from them.
    #[arg(long)]
    accept_new_readers: bool,
    /// Do not copy quotas.
    #[arg(long)]
    skip_quotas: bool,
    /// Replace all settings of an existing link to the same cluster. It keeps the topics that it has.
    #[arg(long)]
    replace: bool,
    /// With --replace, end --own-retention. The mirror then deletes every record that the source no longer has.
    #[arg(long, requires = "replace", conflicts_with = "own_retention")]
    follow_retention: bool,
}

/// Parses a rate such as `1048576`, `1M` or `1MiB`.
pub(super) fn bytes_per_second(text: &str) -> Result<u64, String> {
    let mut units = [(['K', 'k'], 10), (['M', 'm'], 20), (['G', 'g'], 30)].into_iter();
    let scaled = units.find_map(|(suffix, shift)| Some((text.strip_suffix(suffix)?, shift)));
    let (digits, shift) = scaled.unwrap_or((text, 0));
    let rate = digits
        .parse::<u64>()
        .ok()
        .and_then(|number| number.checked_mul(1 << shift));
    rate.or_else(|| human_units::size::parse_rate(text).ok()?.try_into().ok())
        .ok_or_else(|| "expected bytes per second, such as 500K or 20M".to_owned())
}

impl CreateArgs {
    /// The options that the link had and this command line lacks.
    fn dropped_options(&self, old: &MirrorLinkSettings) -> Vec<&'static str> {
        let options = [
            ("--topics", !old.topics.is_empty() && self.topics.is_none()),
            (
                "--exclude-topics",
                !old.exclude_topics.is_empty() && self.exclude_topics.is_none(),
            ),
            ("--groups", !old.groups.is_empty() && self.groups.is_none()),
            (
                "--replication-factor",
                old.replication_factor > 0 && self.replication_factor.is_none(),
            ),
            (
                "--rate-limit",
                old.bytes_per_second > 0 && self.rate_limit.is_none(),
            ),
            ("--skip-acls", old.skip_acls && !self.skip_acls),
            ("--skip-quotas", old.skip_quotas && !self.skip_quotas),
        ];
        options
            .into_iter()
            .filter_map(|(option, is_dropped)| is_dropped.then_some(option))
            .collect()
    }

    pub(super) async fn run(
        self,
        client: &mut AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let old = if self.replace {
            describe(client, &self.link.name, false).await?.links.pop()
        } else {
            None
        };
        let old = old.and_then(|link| link.settings).unwrap_or_default();
        let dropped = self.dropped_options(&old);
        let request = CreateMirrorLinkRequest {
            check_redirects: false,
            name: self.link.name.clone(),
            settings: Some(MirrorLinkSettings {
                source_config: self.source_config.unwrap_or_default(),
                source_servers: self.source_servers.unwrap_or_default(),
                topics: self.topics.unwrap_or_default(),
                exclude_topics: self.exclude_topics.unwrap_or_default(),
                groups: self.groups.unwrap_or_default(),
                replication_factor: self.replication_factor.unwrap_or_default(),
                bytes_per_second: self.rate_limit.unwrap_or_default(),
                own_retention: self.own_retention,
                skip_acls: self.skip_acls,
                skip_quotas: self.skip_quotas,
                reversal: old.reversal,
            }),
            validate_only: self.link.dry_run,
            replace: self.replace,
            follow_retention: self.follow_retention,
            accept_new_readers: self.accept_new_readers,
        };
        let created = response_of(client.create_mirror_link(request).await)?;
        if !dropped.is_empty() {
            eprint_line!(
                "warning: --replace resets the options that are not repeated: {}",
                dropped.join(", ")
            );
        }
        for warning in &created.warnings {
            eprint_line!("warning: {warning}");
        }
        print_not_copied(&created.not_copied);
        let (count, source) = (created.topics.len(), created.source_cluster_id);
        let mut rows = OutputTable::new(["topic"]);
        for topic in created.topics {
            rows.push([topic.into()]);
        }
        rows.print_if_any(format);
        let verb = if created.existed { "exists" } else { "is created" };
        self.link.report(&format!(
            "{verb}, and selects {count} of the topics of cluster {source}"
        ));
        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_take_binary_suffixes_and_reject_overflow() {
        assert_eq!(
            ["0", "500k", "20M"].map(bytes_per_second),
            [Ok(0), Ok(512_000), Ok(20 << 20)]
        );
        for invalid in ["", "M", "-1", "1.5M", "20Mbit", "99999999999999G"] {
            assert!(bytes_per_second(invalid).is_err(), "{invalid}");
        }
    }
}
