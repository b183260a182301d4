//! `kafka-topics`: creates, lists, describes, alters and deletes topics.

use std::{collections::HashMap, process::ExitCode};

use anyhow::{Context, bail, ensure};
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AddPartitionsRequest, AdminCreateTopicsRequest, AdminDeleteTopicsRequest, AdminNewTopic, AdminReplicas,
    DescribeTopicsRequest, ListTopicsRequest, PartitionDescription, TopicDescription,
};
use regex::Regex;

use super::{connection::ToolConnectionArgs, print_fields};
use crate::admin::{AuthenticatedAdminClient, check, moving, pairs, response_of, warn_of_new_topic};
use crate::printable::{eprint_line, print_line};

/// Create, list, describe, alter and delete topics.
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-topics", group = clap::ArgGroup::new("action").required(true))]
pub(super) struct KafkaTopicsArgs {
    /// Create a topic.
    #[arg(long, group = "action", requires = "topic")]
    create: bool,
    /// List topic names.
    #[arg(long, group = "action")]
    list: bool,
    /// Show the partitions of topics.
    #[arg(long, group = "action")]
    describe: bool,
    /// Increase the number of partitions.
    #[arg(long, group = "action", requires_all = ["topic", "partitions"])]
    alter: bool,
    /// Delete topics.
    #[arg(long, group = "action", requires = "topic")]
    delete: bool,
    /// The topic. Except with --create, this is a regular expression.
    #[arg(long)]
    topic: Option<String>,
    /// The number of partitions.
    #[arg(long, allow_negative_numbers = true, conflicts_with_all = ["list", "describe", "delete"])]
    partitions: Option<i32>,
    /// The number of replicas of each partition.
    #[arg(long, allow_negative_numbers = true, conflicts_with_all = NOT_CREATE)]
    replication_factor: Option<i32>,
    /// The brokers of each partition, as in 1:2,2:3.
    #[arg(long, value_name = "LIST", conflicts_with_all = NOT_CREATE, conflicts_with_all = ["partitions", "replication_factor"])]
    replica_assignment: Option<String>,
    /// A configuration override of the new topic. Use kafka-configs for an existing topic.
    #[arg(long = "config", value_name = "KEY=VALUE", conflicts_with_all = NOT_CREATE)]
    configs: Vec<String>,
    /// Succeed if the topic already exists.
    #[arg(long, conflicts_with_all = NOT_CREATE)]
    if_not_exists: bool,
    /// Succeed if the topic does not exist.
    #[arg(long, conflicts_with = "create")]
    if_exists: bool,
    /// Omit internal topics.
    #[arg(long)]
    exclude_internal: bool,
    /// Describe only partitions with replicas outside the ISR, other than those that a reassignment is adding.
    #[arg(long, conflicts_with_all = NOT_DESCRIBE)]
    under_replicated_partitions: bool,
    /// Describe only partitions with fewer in-sync replicas than min.insync.replicas.
    #[arg(long, conflicts_with_all = NOT_DESCRIBE)]
    under_min_isr_partitions: bool,
    /// Describe only partitions with exactly min.insync.replicas in-sync replicas.
    #[arg(long, conflicts_with_all = NOT_DESCRIBE)]
    at_min_isr_partitions: bool,
    /// Describe only partitions without a leader.
    #[arg(long, conflicts_with_all = NOT_DESCRIBE)]
    unavailable_partitions: bool,
    /// Describe only topics with configuration overrides.
    #[arg(long, conflicts_with_all = NOT_DESCRIBE, conflicts_with_all = PARTITION_FILTERS)]
    topics_with_overrides: bool,
    #[command(flatten)]
    connection: ToolConnectionArgs,
}

const NOT_CREATE: [&str; 4] = ["list", "describe", "alter", "delete"];
const PARTITION_FILTERS: [&str; 4] = [
    "under_replicated_partitions",
    "under_min_isr_partitions",
    "at_min_isr_partitions",
    "unavailable_partitions",
];
const NOT_DESCRIBE: [&str; 4] = ["create", "list", "alter", "delete"];

impl KafkaTopicsArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        self.connection.run(async |mut session| {
            let Err(error) = self.execute(&mut session.admin).await else {
                return Ok(ExitCode::SUCCESS);
            };
            // Kafka prints this line to standard output.
            print_line!(
                "Error while executing topic command : {}",
                crate::error_message(&error)
            );
            Ok(ExitCode::FAILURE)
        })
    }

    async fn execute(&self, admin: &mut AuthenticatedAdminClient) -> anyhow::Result<()> {
        if self.create {
            return self.create(admin).await;
        }
        let names = self.matching_topics(admin).await?;
        if names.is_empty() {
            return match &self.topic {
                Some(topic) if !self.list && !self.if_exists => {
                    bail!("Topic '{topic}' does not exist as expected")
                }
                Some(topic) if self.delete || self.alter => {
                    eprint_line!("kafka-topics: no topic matches '{topic}', so nothing was changed");
                    Ok(())
                }
                _ => Ok(()),
            };
        }
        if self.list {
            for name in names {
                print_line!("{name}");
            }
        } else if self.describe {
            for topic in response_of(admin.describe_topics(DescribeTopicsRequest { names }).await)?.topics {
                check(topic.error.as_ref()).with_context(|| topic.name.clone())?;
                ensure!(
                    !(self.under_min_isr_partitions || self.at_min_isr_partitions)
                        || topic
                            .partitions
                            .iter()
                            .all(|partition| partition.min_insync_replicas > 0),
                    "this broker's release does not report min.insync.replicas; ask a broker that has been upgraded"
                );
                self.print_description(&topic);
            }
        } else if self.delete {
            let request = AdminDeleteTopicsRequest {
                names,
                ..AdminDeleteTopicsRequest::default()
            };
            for topic in response_of(admin.admin_delete_topics(request).await)?.topics {
                check(topic.error.as_ref()).with_context(|| topic.name.clone())?;
            }
        } else {
            let total_count = self.partitions.context("--alter needs --partitions")?;
            for topic in names {
                let request = AddPartitionsRequest {
                    topic,
                    total_count,
                    ..AddPartitionsRequest::default()
                };
                check(response_of(admin.add_partitions(request).await)?.error.as_ref())?;
            }
        }
        Ok(())
    }

    async fn create(&self, admin: &mut AuthenticatedAdminClient) -> anyhow::Result<()> {
        let name = self.topic.as_deref().context("--create needs --topic")?;
        let assignments = self.replica_assignment.as_deref().map(parse_assignment);
        let topic = AdminNewTopic {
            name: name.to_owned(),
            // In Kafka, -1 selects the broker's default.
            partitions: self.partitions.filter(|&count| count != -1),
            replication_factor: self.replication_factor.filter(|&count| count != -1),
            assignments: assignments.transpose()?.unwrap_or_default(),
            configs: pairs(&self.configs)?.into_iter().collect(),
        };
        let configs = topic.configs.clone();
        let request = AdminCreateTopicsRequest {
            topics: vec![topic],
            ..AdminCreateTopicsRequest::default()
        };
        for result in response_of(admin.admin_create_topics(request).await)?.topics {
            let exists = i32::from(ErrorCode::TopicAlreadyExists.code());
            if result.error.as_ref().is_some_and(|error| error.code == exists) {
                ensure!(self.if_not_exists, "Topic '{name}' already exists.");
            } else {
                check(result.error.as_ref())?;
                print_line!("Created topic {name}.");
                warn_of_new_topic(admin, &result, &configs).await;
            }
        }
        Ok(())
    }

    /// The sorted names of the topics that `--topic` selects.
    async fn matching_topics(&self, admin: &mut AuthenticatedAdminClient) -> anyhow::Result<Vec<String>> {
        let pattern = Regex::new(&include_pattern(self.topic.as_deref().unwrap_or(".*")));
        let pattern = pattern.context("--topic is not a regular expression")?;
        let request = ListTopicsRequest {
            include_internal: !self.exclude_internal,
            include_figures: false,
        };
        let topics = response_of(admin.list_topics(request).await)?.topics.into_iter();
        let mut names: Vec<String> = topics
            .map(|topic| topic.name)
            .filter(|name| pattern.is_match(name))
            .collect();
        names.sort_unstable();
        Ok(names)
    }

    fn print_description(&self, topic: &TopicDescription) {
        let filters_partitions = self.under_replicated_partitions
            || self.under_min_isr_partitions
            || self.at_min_isr_partitions
            || self.unavailable_partitions;
        if self.topics_with_overrides && topic.configs.is_empty() {
            return;
        }
        if !filters_partitions {
            let mut configs: Vec<_> = topic
                .configs
                .iter()
                .map(|(key, value)| format!("{key}={value}"))
                .collect();
            configs.sort_unstable();
            let replicas = topic
                .partitions
                .first()
                .map_or(0, |first| moving::target(first).len());
            print_fields(&[
                format!("Topic: {}", topic.name),
                format!("TopicId: {}", topic.topic_id),
                format!("PartitionCount: {}", topic.partitions.len()),
                format!("ReplicationFactor: {replicas}"),
                format!("Configs: {}", configs.join(",")),
            ]);
        }
        let is_shown = |partition: &&PartitionDescription| {
            let spare = partition.isr.len() as i32 - partition.min_insync_replicas;
            (!filters_partitions && !self.topics_with_overrides)
                || (self.under_replicated_partitions && moving::is_under_replicated(partition))
                || (self.under_min_isr_partitions && (spare < 0 || partition.leader < 0))
                || (self.at_min_isr_partitions && spare == 0)
                || (self.unavailable_partitions && partition.leader < 0)
        };
        let list = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        for partition in topic.partitions.iter().filter(is_shown) {
            let leader = if partition.leader < 0 {
                "none".to_owned()
            } else {
                partition.leader.to_string()
            };
            let mut fields = vec![
                String::new(),
                format!("Topic: {}", topic.name),
                format!("Partition: {}", partition.partition),
                format!("Leader: {leader}"),
                format!("Replicas: {}", list(&partition.replicas)),
                format!("Isr: {}", list(&partition.isr)),
            ];
            if !partition.adding_replicas.is_empty() || !partition.removing_replicas.is_empty() {
                fields.push(format!("Adding Replicas: {}", list(&partition.adding_replicas)));
                fields.push(format!(
                    "Removing Replicas: {}",
                    list(&partition.removing_replicas)
                ));
            }
            fields.push(format!("Elr: {}", list(&partition.elr)));
            print_fields(&fields);
        }
    }
}

/// The regular expression for one of Kafka's topic filters, which matches whole names and separates alternatives by commas.
pub(super) fn include_pattern(filter: &str) -> String {
    let alternatives = filter.replace(',', "|").replace(' ', "");
    format!("^({})$", alternatives.trim_matches(['"', '\'']))
}

fn parse_assignment(text: &str) -> anyhow::Result<HashMap<i32, AdminReplicas>> {
    let partition = |(index, replicas): (i32, &str)| {
        let ids: Result<_, _> = replicas.split(':').map(|id| id.trim().parse()).collect();
        let broker_ids =
            ids.with_context(|| format!("--replica-assignment: {replicas:?} is not a list of broker ids"))?;
        Ok((index, AdminReplicas { broker_ids }))
    };
    (0..).zip(text.split(',')).map(partition).collect()
}
