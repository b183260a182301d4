//! The steps with which `--move-clients` makes a cluster's Kafka clients wait, sends them away, or admits them again.

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use metadata::configs::{TURNED_AWAY_KEY, TurnedAway};
use mirror::link::abridged;
use protocol::grpc::v1::{
    AdminAlterConfigsRequest, AdminConfigScope, DescribeConfigsRequest, ListBrokersRequest,
    ListTransactionsRequest,
};

use crate::admin::{AuthenticatedAdminClient, check, response_of};
use crate::printable::eprint_line;

/// It is short, because producers are waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long open transactions may take before the command names them.
const REPORT_AFTER: Duration = Duration::from_secs(2);
/// How long a broker may lack the setting before it is written again.
const SET_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// The states of a transaction whose markers are not all written.
const OPEN_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

/// Changes a cluster's `ottla.clients.turned.away`. Its brokers may not have applied the change yet.
pub(super) async fn set(
    cluster: &mut AuthenticatedAdminClient,
    setting: TurnedAway,
    validate_only: bool,
) -> anyhow::Result<()> {
    let mut request = AdminAlterConfigsRequest {
        scope: AdminConfigScope::Cluster.into(),
        validate_only,
        ..AdminAlterConfigsRequest::default()
    };
    match setting {
        TurnedAway::Nobody => request.delete.push(TURNED_AWAY_KEY.to_owned()),
        _ => request.set = [(TURNED_AWAY_KEY.to_owned(), setting.value().to_owned())].into(),
    }
    check(
        response_of(cluster.admin_alter_configs(request).await)?
            .error
            .as_ref(),
    )
}

/// Changes the setting, and waits until every broker that is not fenced acts on it. A broker that starts later has it before it
/// accepts a client.
pub(super) async fn set_everywhere(
    cluster: &mut AuthenticatedAdminClient,
    setting: TurnedAway,
    deadline: Instant,
) -> anyhow::Result<()> {
    set(cluster, setting, false).await?;
    let mut set_at = Instant::now();
    while let Some(behind) = broker_without(cluster, setting).await? {
        if Instant::now() >= deadline {
            bail!("timed out, because {behind}; check it with `ottla doctor`, and repeat the command");
        }
        // The promotion of an interrupted command may have removed the key meanwhile.
        if set_at.elapsed() >= SET_AGAIN_AFTER {
            set(cluster, setting, false).await?;
            set_at = Instant::now();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Describes a broker that has not confirmed the setting.
async fn broker_without(
    cluster: &mut AuthenticatedAdminClient,
    setting: TurnedAway,
) -> anyhow::Result<Option<String>> {
    let brokers = response_of(cluster.list_brokers(ListBrokersRequest {}).await)?.brokers;
    for id in brokers
        .iter()
        .filter(|broker| !broker.fenced)
        .map(|broker| broker.broker_id)
    {
        // The broker itself answers this, from its own metadata.
        let request = DescribeConfigsRequest {
            scope: AdminConfigScope::Broker.into(),
            name: id.to_string(),
        };
        let described = match response_of(cluster.describe_configs(request).await) {
            Ok(described) => described,
            Err(error) => return Ok(Some(format!("broker {id} does not respond: {error}"))),
        };
        check(described.error.as_ref())
            .with_context(|| format!("cannot read the settings of broker {id}"))?;
        let found = described
            .configs
            .iter()
            .find(|config| config.name == TURNED_AWAY_KEY);
        if found.is_none_or(|config| TurnedAway::from_value(&config.value) != setting) {
            return Ok(Some(format!("broker {id} has not applied {TURNED_AWAY_KEY}")));
        }
    }
    Ok(None)
}

/// What the old primary needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DrainStep {
    Set(TurnedAway),
    Wait,
    Done,
}

/// A producer that must wait cannot end its transaction, and would be fenced when that times out. One may have begun just
/// before its coordinator learned of the setting, so the clients are admitted again if a transaction is still open.
fn next_step(setting: TurnedAway, has_open_transactions: bool) -> DrainStep {
    match (setting, has_open_transactions) {
        (TurnedAway::NewTransactions, true) => DrainStep::Wait,
        (TurnedAway::NewTransactions | TurnedAway::Everybody, false) => {
            DrainStep::Set(TurnedAway::UntilPromoted)
        }
        (TurnedAway::UntilPromoted, false) => DrainStep::Done,
        (TurnedAway::UntilPromoted | TurnedAway::Everybody, true) | (TurnedAway::Nobody, _) => {
            DrainStep::Set(TurnedAway::NewTransactions)
        }
    }
}

/// Lets the open transactions end within `drain_timeout`, and then makes all clients wait. `setting` is the cluster's current one.
pub(super) async fn drain(
    cluster: &mut AuthenticatedAdminClient,
    mut setting: TurnedAway,
    drain_timeout: Duration,
    deadline: Instant,
) -> anyhow::Result<()> {
    if matches!(setting, TurnedAway::NewTransactions | TurnedAway::UntilPromoted) {
        // The interrupted command may not have waited for the brokers.
        set_everywhere(cluster, setting, deadline).await?;
    }
    let (began, mut is_reported) = (Instant::now(), false);
    loop {
        let open = open_transactions(cluster).await?;
        match next_step(setting, !open.is_empty()) {
            DrainStep::Done => return Ok(()),
            DrainStep::Set(next) => {
                set_everywhere(cluster, next, deadline).await?;
                setting = next;
            }
            DrainStep::Wait if began.elapsed() >= drain_timeout || Instant::now() >= deadline => bail!(
                "{}; stop such a producer and let its transaction time out, or pass a longer --drain-timeout",
                open.join("; ")
            ),
            DrainStep::Wait => {
                if !is_reported && began.elapsed() >= REPORT_AFTER {
                    is_reported = true;
                    eprint_line!("waiting: {}", open.join("; "));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}

/// Describes the open transactions, and the coordinators that may have some.
async fn open_transactions(cluster: &mut AuthenticatedAdminClient) -> anyhow::Result<Vec<String>> {
    let request = ListTransactionsRequest {
        states: OPEN_STATES.map(str::to_owned).into(),
        producer_ids: Vec::new(),
    };
    let listed = response_of(cluster.list_transactions(request).await)?;
    let open = listed.transactions.iter().map(|open| {
        format!(
            "transactional id {:?} has an open transaction at the source",
            open.transactional_id
        )
    });
    let unknown = listed
        .unavailable
        .iter()
        .map(|why| format!("the source cannot list all transactions: {why}"));
    Ok(abridged(open.chain(unknown).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_keep_waiting_only_without_an_open_transaction() {
        use DrainStep::{Done, Set, Wait};
        use TurnedAway::{Everybody, NewTransactions, Nobody, UntilPromoted};

        let steps = |setting| [true, false].map(|has_open| next_step(setting, has_open));
        assert_eq!(steps(Nobody), [Set(NewTransactions); 2]);
        assert_eq!(steps(NewTransactions), [Wait, Set(UntilPromoted)]);
        assert_eq!(steps(UntilPromoted), [Set(NewTransactions), Done]);
        assert_eq!(steps(Everybody), [Set(NewTransactions), Set(UntilPromoted)]);
    }
}
