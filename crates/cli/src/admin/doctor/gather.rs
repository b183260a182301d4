//! Collects the data that `ottla doctor` checks: the bootstrap servers, their advertised addresses, then every broker's
//! diagnosis.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use futures::future::{OptionFuture, join_all};
use metadata::configs::node_keys::{
    ALLOW_EVERYONE_IF_NO_ACL_FOUND, AUTHORIZER_CLASS_NAME, SASL_ENABLED_MECHANISMS, SUPER_USERS,
};
use protocol::grpc::v1::{
    AdminConfigScope, AdminDescribeBalanceRequest, AdminDescribeQuorumRequest, DescribeConfigsRequest,
    DescribeFeaturesRequest, DescribeHealthRequest, DescribeListenerRequest, DiagnoseBrokerRequest,
    ListBrokersRequest, ListGroupLagRequest, ListReassignmentsRequest,
};
use protocol::{BrokerId, wall_ms};
use security::acl::NoAclPolicy;

use super::observation::{
    BrokerAuthorizer, ClockOffset, CollectedClusterDiagnostics, CollectedDiagnostics, ProbeOutcome,
    ProbedAddress,
};
use crate::admin::bootstrap::{CallError, call, connect, health_by_cause};
use crate::admin::{AuthenticatedAdminClient, ClientConfig};

/// A connection attempt, and the connection if it succeeded.
struct ConnectionAttempt {
    contact: ProbedAddress,
    client: Option<AuthenticatedAdminClient>,
}

/// With `by_cause`, the topics that suffer from one cause share one health problem.
pub(super) async fn gather(
    config: &ClientConfig,
    addresses: &[String],
    by_cause: bool,
    before_restart: bool,
) -> CollectedDiagnostics {
    let attempts = join_all(addresses.iter().map(|address| attempt(config, address))).await;
    let usable = attempts
        .iter()
        .filter_map(|ConnectionAttempt { contact, client }| {
            Some((rank(contact)?, contact, client.as_ref()?))
        });
    let cluster = match usable.min_by_key(|(rank, ..)| *rank) {
        Some((_, entry, client)) => {
            Some(cluster(config, entry, client, &attempts, by_cause, before_restart).await)
        }
        None => None,
    };
    CollectedDiagnostics {
        security: config.security,
        bootstrap: attempts.into_iter().map(|attempt| attempt.contact).collect(),
        cluster,
    }
}

/// Ranks a bootstrap server by how much cluster information it returned. Lower is better, and `None` means that it can
/// report nothing.
fn rank(contact: &ProbedAddress) -> Option<u8> {
    match contact.outcome {
        ProbeOutcome::Responded(ref listener, _) if contact.cluster_id().is_some() => {
            Some(u8::from(listener.stale_metadata))
        }
        ProbeOutcome::Responded(..) => Some(2),
        ProbeOutcome::Failed(_) | ProbeOutcome::Unreachable(_) => None,
    }
}

async fn attempt(config: &ClientConfig, address: &str) -> ConnectionAttempt {
    let (outcome, client) = match connect(config, address).await {
        Ok(mut client) => (describe_listener(&mut client).await, Some(client)),
        Err(failure) => (ProbeOutcome::Unreachable(failure), None),
    };
    let address = address.to_owned();
    ConnectionAttempt {
        contact: ProbedAddress { address, outcome },
        client,
    }
}

async fn describe_listener(client: &mut AuthenticatedAdminClient) -> ProbeOutcome {
    let sent_ms = wall_ms();
    let sent = Instant::now();
    match call(client.describe_listener(DescribeListenerRequest {})).await {
        Ok(listener) => {
            let error_ms = sent.elapsed().as_millis() as i64 / 2;
            let ahead_ms = listener.clock_ms.saturating_sub(sent_ms + error_ms);
            ProbeOutcome::Responded(listener, ClockOffset { ahead_ms, error_ms })
        }
        Err(error) => ProbeOutcome::Failed(error),
    }
}

async fn cluster(
    config: &ClientConfig,
    entry: &ProbedAddress,
    client: &AuthenticatedAdminClient,
    bootstrap: &[ConnectionAttempt],
    by_cause: bool,
    before_restart: bool,
) -> CollectedClusterDiagnostics {
    let brokers = call(client.clone().list_brokers(ListBrokersRequest {}))
        .await
        .map(|listed| listed.brokers);
    // The version check reports a failure of this call.
    let registered = brokers.as_deref().unwrap_or_default();
    let advertised = advertised_addresses(entry)
        .into_iter()
        .map(async |(id, address)| {
            let tried = address.as_deref().map(|address| attempt(config, address));
            (id, OptionFuture::from(tried).await)
        });
    let advertised = join_all(advertised).await;

    // Query a broker directly if possible, since the internal ports may be broken. Otherwise forward the request over
    // the internal ports, since its client port may be broken.
    let direct: BTreeMap<BrokerId, &AuthenticatedAdminClient> = advertised
        .iter()
        .filter_map(|(_, attempt)| attempt.as_ref())
        .chain(bootstrap)
        .filter(|attempt| attempt.contact.cluster_mismatch(entry).is_none())
        .filter_map(|attempt| attempt.contact.broker_id().zip(attempt.client.as_ref()))
        .collect();
    let ids = registered.iter().map(|broker| BrokerId(broker.broker_id));
    let ids: BTreeSet<BrokerId> = ids.chain(direct.keys().copied()).collect();
    let diagnoses = ids.into_iter().map(async |id| {
        let mut client = direct.get(&id).copied().unwrap_or(client).clone();
        let request = DiagnoseBrokerRequest { broker_id: id.get() };
        (id, call(client.diagnose_broker(request)).await)
    });
    let health = async {
        if by_cause {
            health_by_cause(client.clone()).await
        } else {
            call(client.clone().describe_health(DescribeHealthRequest {})).await
        }
    };
    let balance = async {
        call(
            client
                .clone()
                .admin_describe_balance(AdminDescribeBalanceRequest {}),
        )
        .await
    };
    let quorum = async {
        call(
            client
                .clone()
                .admin_describe_quorum(AdminDescribeQuorumRequest {}),
        )
        .await
    };
    let reassignments = async {
        call(
            client
                .clone()
                .list_reassignments(ListReassignmentsRequest::default()),
        )
        .await
    };
    let lags = async { call(client.clone().list_group_lag(ListGroupLagRequest {})).await };
    // A diagnosis may find removed files, which the health report then lists.
    let (diagnoses, lags) = tokio::join!(join_all(diagnoses), lags);
    let (health, balance, quorum, reassignments) = tokio::join!(health, balance, quorum, reassignments);
    let running = diagnoses
        .iter()
        .filter(|(_, diagnosis)| before_restart && diagnosis.is_ok());
    let authorizers = running.map(async |&(id, _)| {
        (
            id,
            authorizer(direct.get(&id).copied().unwrap_or(client).clone(), id).await,
        )
    });
    let authorizers = join_all(authorizers).await.into_iter().collect();
    let features = if before_restart {
        let described = call(client.clone().describe_features(DescribeFeaturesRequest {})).await;
        described.map(|described| described.features)
    } else {
        Ok(Vec::new())
    };
    let contacts = advertised
        .into_iter()
        .map(|(id, attempt)| (id, attempt.map(|attempt| attempt.contact)));
    CollectedClusterDiagnostics {
        entry: entry.clone(),
        advertised: contacts.collect(),
        brokers,
        quorum,
        earlier_log_end: None,
        health,
        stuck: balance.map(|response| response.balance.unwrap_or_default().stuck),
        reassignments: reassignments.map(|listed| listed.reassignments),
        group_lags: lags.unwrap_or_default().groups,
        diagnoses: diagnoses.into_iter().collect(),
        authorizers,
        features,
    }
}

async fn authorizer(
    mut client: AuthenticatedAdminClient,
    id: BrokerId,
) -> Result<Option<BrokerAuthorizer>, CallError> {
    let request = DescribeConfigsRequest {
        scope: AdminConfigScope::Broker.into(),
        name: id.to_string(),
    };
    let described = call(client.describe_configs(request)).await?;
    if let Some(error) = described.error.filter(|error| error.code != 0) {
        return Err(CallError::Other(error.message));
    }
    let value = |key: &str| {
        let found = described.configs.iter().find(|config| config.name == key);
        found.map_or("", |config| config.value.trim())
    };
    let is_open = value(ALLOW_EVERYONE_IF_NO_ACL_FOUND.name).eq_ignore_ascii_case("true");
    let without_acl = if is_open {
        NoAclPolicy::Allow
    } else {
        NoAclPolicy::Reject
    };
    let mut configs = described.configs.iter();
    let authorizer = BrokerAuthorizer {
        without_acl,
        super_users: value(SUPER_USERS.name).to_owned(),
        accepts_tokens: configs.any(|config| {
            config.name.ends_with(SASL_ENABLED_MECHANISMS.name) && config.value.contains("OAUTHBEARER")
        }),
    };
    Ok((!value(AUTHORIZER_CLASS_NAME.name).is_empty()).then_some(authorizer))
}

fn advertised_addresses(entry: &ProbedAddress) -> Vec<(BrokerId, Option<String>)> {
    let brokers = entry
        .listener()
        .into_iter()
        .flat_map(|listener| &listener.brokers);
    brokers
        .map(|broker| (BrokerId(broker.broker_id), broker.address.clone()))
        .collect()
}
