//! `ottla policies`: lists the topic policies with their usage and their violations.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::ensure;
use metadata::configs::policies::TOTAL_PARTITIONS_KEY;
use protocol::grpc::v1::{
    CheckTopicPoliciesRequest, ListTopicPoliciesRequest, PlannedTopicChange, TopicPolicyStatus,
};
use serde_json::Value;

use super::{ConnectionArgs, OutputFormat, OutputTable, or_none, output, response_of};
use crate::printable::eprint_line;

/// The arguments of `ottla policies`.
#[derive(Debug, clap::Args)]
pub struct PoliciesArgs {
    #[command(subcommand)]
    action: PoliciesCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum PoliciesCommand {
    /// List each prefix's policy, its topics, partitions and stored bytes, and its number of violations.
    #[command(
        after_help = "Examples:\n  ottla policies list\n  ottla policies list --violations --prefix payments."
    )]
    List {
        /// Only the policies whose prefixes begin with this text.
        #[arg(long, allow_hyphen_values = true)]
        prefix: Option<String>,
        /// List each violation with its topic instead.
        #[arg(long)]
        violations: bool,
    },
}

impl PoliciesArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let PoliciesCommand::List { prefix, violations } = self.action;
        let request = ListTopicPoliciesRequest {
            prefix: prefix.unwrap_or_default(),
            include_usage: true,
        };
        let policies = self
            .target
            .run(async |mut client| Ok(response_of(client.list_topic_policies(request).await)?.policies))?;
        if violations {
            print_violations(policies, self.target.output)?;
        } else {
            print_usage(policies, self.target.output);
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Why a policy forbids creating a missing topic with the defaults, if it does. Kafka's Metadata response cannot say that.
pub(crate) fn rejection_of_missing_topic(target: &ConnectionArgs, topic: &str) -> Option<String> {
    let request = CheckTopicPoliciesRequest {
        policies: Vec::new(),
        changes: vec![PlannedTopicChange {
            topic: topic.to_owned(),
            create: true,
            ..PlannedTopicChange::default()
        }],
    };
    let checked = target.run(async |mut client| response_of(client.check_topic_policies(request).await));
    checked.ok()?.rejections.pop().filter(|why| !why.is_empty())
}

/// A prefix as a table shows it, in which the empty one would be invisible.
pub(super) fn shown_prefix(prefix: &str, format: OutputFormat) -> String {
    let is_invisible = prefix.is_empty() && format == OutputFormat::Table;
    if is_invisible { "\"\"" } else { prefix }.to_owned()
}

fn print_usage(policies: Vec<TopicPolicyStatus>, format: OutputFormat) {
    let has_violations = policies.iter().any(|policy| policy.violation_count > 0);
    let lacks_size = policies.iter().any(|policy| policy.size_bytes.is_none());
    let is_tiered = policies.iter().any(|policy| policy.remote_bytes > Some(0));
    let mut rows = OutputTable::new([
        "prefix",
        "topics",
        "partitions",
        "max partitions",
        "size",
        "remote size",
        "violations",
        "config",
    ]);
    for policy in policies {
        let config: BTreeMap<_, _> = policy.config.into_iter().collect();
        let limit: Option<u32> = config
            .get(TOTAL_PARTITIONS_KEY)
            .and_then(|limit| limit.parse().ok());
        let config = if format == OutputFormat::Table {
            let others = config.iter().filter(|(key, _)| *key != TOTAL_PARTITIONS_KEY);
            let settings = others.map(|(key, value)| {
                let short = human_units::setting::with_unit(key, value);
                format!("{key}={}", short.as_ref().unwrap_or(value))
            });
            or_none(settings.collect::<Vec<_>>().join(" "))
        } else {
            Value::from_iter(config)
        };
        rows.push([
            shown_prefix(&policy.prefix, format).into(),
            policy.topics.into(),
            policy.partitions.into(),
            limit.into(),
            policy.size_bytes.map(|bytes| output::size(bytes, format)).into(),
            policy
                .remote_bytes
                .map(|bytes| output::size(bytes, format))
                .into(),
            policy.violation_count.into(),
            config,
        ]);
    }
    rows.hide_in_table(format, |heading, _| heading == "remote size" && !is_tiered);
    rows.print(format);
    if lacks_size {
        eprint_line!(
            "ottla: warning: a size is unknown, because a broker has not reported it or a partition has no leader"
        );
    }
    if has_violations && format == OutputFormat::Table {
        eprint_line!("`ottla policies list --violations` names the topics.");
    }
}

fn print_violations(policies: Vec<TopicPolicyStatus>, format: OutputFormat) -> anyhow::Result<()> {
    let (mut rows, mut unlisted) = (OutputTable::new(["prefix", "topic", "key", "problem"]), 0);
    for policy in policies {
        unlisted += (policy.violation_count as usize).saturating_sub(policy.violations.len());
        for violation in policy.violations {
            rows.push([
                shown_prefix(&policy.prefix, format).into(),
                or_none(violation.topic),
                violation.key.into(),
                violation.message.into(),
            ]);
        }
    }
    rows.print(format);
    ensure!(
        unlisted == 0,
        "the list is not complete: it lacks {unlisted} of the violations, because you lack DescribeConfigs on their topics, or \
         because it is too long; --prefix shortens it"
    );
    Ok(())
}
