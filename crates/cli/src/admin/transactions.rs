//! `ottla transactions`: list, describe, find hanging transactions, abort.

use std::process::ExitCode;

use anyhow::ensure;
use protocol::TRANSACTION_STATE;
use protocol::grpc::v1::{
    AbortTransactionRequest, DescribeTransactionRequest, FindHangingTransactionsRequest,
    ListTransactionsRequest, TransactionInPartition, abort_transaction_request::Transaction,
};
use serde_json::Value;

use super::output::OutputTable;
use super::{ConnectionArgs, assigned, check, failure, incomplete, offline, or_none, response_of, timestamp};
use crate::printable::eprint_line;

/// List and describe transactions, find those that hang, and abort one.
#[derive(Debug, clap::Args)]
pub struct TransactionsArgs {
    #[command(subcommand)]
    action: TransactionsCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum TransactionsCommand {
    /// List all transactional ids in the cluster and their transaction states.
    #[command(after_help = "Example:\n  ottla transactions list --state Ongoing")]
    List {
        /// Only transactions in this state: Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort.
        #[arg(long = "state", value_name = "STATE")]
        states: Vec<String>,
        /// Only transactions with this producer id.
        #[arg(long = "producer-id", value_name = "ID")]
        producer_ids: Vec<i64>,
    },
    /// Show the producer of each transactional id and the partitions in its open transaction.
    #[command(after_help = "Example:\n  ottla transactions describe payments-1")]
    Describe {
        /// The transactional ids.
        #[arg(required = true, value_name = "TRANSACTIONAL_ID")]
        ids: Vec<String>,
    },
    /// Find hanging transactions, which are open in a partition but which no coordinator will complete. They block
    /// `read_committed` consumers.
    #[command(after_help = "Example:\n  ottla transactions find-hanging --topic orders --open-for 30m")]
    FindHanging {
        /// Only in this topic.
        #[arg(long)]
        topic: Option<String>,
        /// Only transactions open for at least this long, such as 30m. Default: transaction.max.timeout.ms plus five
        /// minutes.
        #[arg(long, value_name = "DURATION", value_parser = timestamp::duration)]
        open_for: Option<i64>,
    },
    /// Abort the open transaction of a transactional id, or a hanging transaction in one partition.
    #[command(
        after_help = "Example:\n  ottla transactions abort --topic orders --partition 0 --start-offset 4200"
    )]
    Abort(AbortTransactionArgs),
}

#[derive(Debug, clap::Args)]
struct AbortTransactionArgs {
    /// Abort this transactional id's transaction in all partitions. The producer is fenced and must reinitialize.
    #[arg(
        long,
        value_name = "ID",
        conflicts_with_all = ["topic", "partition", "start_offset"],
        required_unless_present = "topic"
    )]
    transactional_id: Option<String>,
    /// Abort only the transaction with this "started ms" from describe, and not a later one of the same id.
    #[arg(long, value_name = "MS", requires = "transactional_id")]
    started_ms: Option<i64>,
    /// The topic of the hanging transaction.
    #[arg(long, requires = "partition", requires = "start_offset")]
    topic: Option<String>,
    /// The partition of the hanging transaction.
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// The transaction's first offset, as shown by find-hanging.
    #[arg(long, value_name = "OFFSET", requires = "topic")]
    start_offset: Option<i64>,
}

impl TransactionsArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        match self.action {
            TransactionsCommand::List { states, producer_ids } => list(&self.target, states, producer_ids),
            TransactionsCommand::Describe { ids } => describe(&self.target, ids),
            TransactionsCommand::FindHanging { topic, open_for } => {
                find_hanging(&self.target, topic, open_for)
            }
            TransactionsCommand::Abort(abort) => abort.run(&self.target),
        }
    }
}

fn list(target: &ConnectionArgs, states: Vec<String>, producer_ids: Vec<i64>) -> anyhow::Result<ExitCode> {
    target.run(async |mut client| {
        let request = ListTransactionsRequest { states, producer_ids };
        let reply = response_of(client.list_transactions(request).await)?;
        let mut rows = OutputTable::new([
            "transactional id",
            "coordinator",
            "producer id",
            "state",
            "open for seconds",
            "partitions",
        ]);
        for transaction in reply.transactions {
            rows.push([
                transaction.transactional_id.into(),
                transaction.coordinator.into(),
                transaction.producer_id.into(),
                transaction.state.into(),
                transaction.open_ms.map(|millis| millis / 1000).into(),
                or_none(assigned(&transaction.partitions)),
            ]);
        }
        rows.print(target.output);
        let reasons = offline::with_coordinator_partitions(&mut client, TRANSACTION_STATE, reply.unavailable);
        Ok(incomplete(&reasons.await))
    })
}

fn describe(target: &ConnectionArgs, ids: Vec<String>) -> anyhow::Result<ExitCode> {
    target.run(async |mut client| {
        let mut code = ExitCode::SUCCESS;
        let mut rows = OutputTable::new([
            "transactional id",
            "coordinator",
            "producer id",
            "producer epoch",
            "state",
            "timeout ms",
            "open since",
            "partitions",
            "started ms",
        ]);
        for transactional_id in ids {
            let request = DescribeTransactionRequest {
                transactional_id: transactional_id.clone(),
            };
            let found = response_of(client.describe_transaction(request).await)?;
            if let Some(message) = failure(found.error.as_ref()) {
                eprint_line!("ottla: {transactional_id}: {message}");
                code = ExitCode::FAILURE;
                continue;
            }
            rows.push([
                found.transactional_id.into(),
                found.coordinator.into(),
                found.producer_id.into(),
                found.producer_epoch.into(),
                found.state.into(),
                found.timeout_ms.into(),
                found.started_ms.map(timestamp::format).into(),
                or_none(assigned(&found.partitions)),
                found.started_ms.into(),
            ]);
        }
        rows.print_if_any(target.output);
        Ok(code)
    })
}

fn find_hanging(
    target: &ConnectionArgs,
    topic: Option<String>,
    open_for: Option<i64>,
) -> anyhow::Result<ExitCode> {
    target.run(async |mut client| {
        let request = FindHangingTransactionsRequest {
            topic: topic.clone().unwrap_or_default(),
            min_open_ms: open_for.and_then(|millis| u64::try_from(millis).ok()),
        };
        let reply = response_of(client.find_hanging_transactions(request).await)?;
        let mut rows = OutputTable::new([
            "topic",
            "partition",
            "start offset",
            "leader",
            "producer id",
            "producer epoch",
            "last written",
            "open for seconds",
        ]);
        for transaction in reply.transactions {
            let written = transaction.last_timestamp_ms;
            rows.push([
                transaction.topic.into(),
                transaction.partition.into(),
                transaction.first_offset.into(),
                transaction.leader.into(),
                transaction.producer_id.into(),
                transaction.producer_epoch.into(),
                if written < 0 {
                    Value::Null
                } else {
                    timestamp::format(written).into()
                },
                (transaction.open_ms / 1000).into(),
            ]);
        }
        rows.print(target.output);
        let topic = topic.filter(|topic| !topic.is_empty());
        super::topics::warn_of_unknown(&mut client, topic.iter().cloned().collect()).await;
        let is_selected = |name: &str| topic.as_ref().is_none_or(|topic| topic == name);
        let offline = offline::partitions_without_leader(&mut client, is_selected).await?;
        Ok(incomplete(&[reply.unavailable, offline].concat()))
    })
}

impl AbortTransactionArgs {
    fn run(self, target: &ConnectionArgs) -> anyhow::Result<ExitCode> {
        let transaction = match (self.transactional_id, self.topic) {
            (Some(id), _) => Transaction::TransactionalId(id),
            (None, topic) => {
                let place = (topic, self.partition, self.start_offset);
                let (Some(topic), Some(partition), Some(first_offset)) = place else {
                    anyhow::bail!("--topic, --partition and --start-offset must be given together");
                };
                ensure!(first_offset >= 0, "{first_offset} is not a valid offset");
                Transaction::Hanging(TransactionInPartition {
                    topic,
                    partition,
                    first_offset,
                })
            }
        };
        target.run(async |mut client| {
            // A broker of the previous release ignores `started_ms`.
            if let (Transaction::TransactionalId(id), Some(_)) = (&transaction, self.started_ms) {
                let request = DescribeTransactionRequest {
                    transactional_id: id.clone(),
                };
                let current = response_of(client.describe_transaction(request).await)?;
                check(current.error.as_ref())?;
                ensure!(
                    current.started_ms == self.started_ms,
                    "nothing was aborted, because the transaction of {id} that began then has ended"
                );
            }
            let request = AbortTransactionRequest {
                transaction: Some(transaction),
                started_ms: self.started_ms,
            };
            let reply = response_of(client.abort_transaction(request).await)?;
            check(reply.error.as_ref())?;
            target.output.print_result("aborted");
            Ok(ExitCode::SUCCESS)
        })
    }
}
