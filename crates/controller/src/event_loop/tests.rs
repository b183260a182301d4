//! Tests how the loop handles proposal outcomes, with a single controller.

use metadata::{ConfigResource, records};
use protocol::{ClusterId, DirectoryId, IncarnationId};

use super::*;
use crate::decisions::{ControllerResult, DecisionContext};
use crate::raft::RaftSettings;

/// An event loop whose controller is active, with nothing in flight.
async fn active(dir: &std::path::Path) -> EventLoop {
    let identity = Arc::new(NodeIdentity {
        cluster_id: ClusterId::new("tests").expect("valid"),
        node_id: BrokerId(101),
        directory_id: DirectoryId::random(),
        incarnation: IncarnationId::random(),
        dialer: transport::Dialer::plain(),
        migration: crate::migration_guard::MigrationGuard::default(),
    });
    let voters = [(identity.node_id, "127.0.0.1:1".to_owned())];
    let raft = RaftSettings::default();
    let node = RaftNode::start(
        Arc::clone(&identity),
        dir,
        (&voters, "127.0.0.1:1"),
        crate::joins_quorum::BootstrapChecks::default(),
        &raft,
        None,
    )
    .await;
    let settings = EventLoopSettings {
        identity,
        defaults: NodeDefaults::default(),
        session_timeout: Duration::from_secs(60),
        rebalance_interval: None,
        quorum_timeout: Duration::from_secs(60),
        first_credentials: InitialScramCredentials::default(),
        imported: None,
    };
    let (mut event_loop, _events, _watches) = EventLoop::new(node.expect("starts"), settings);
    while event_loop.leadership.deciding().is_none() {
        event_loop.follow_role().await;
        tokio::select! {
            result = claimed(&mut event_loop.leadership) => event_loop.claimed(result),
            () = tokio::time::sleep(CLAIM_RETRY_BACKOFF) => {}
        }
    }
    event_loop.propose().await;
    while !event_loop.in_flight.is_empty() {
        let settlement = event_loop.in_flight.settled().await;
        event_loop.settle(settlement);
    }
    event_loop
}

#[tokio::test]
async fn a_single_rejected_proposal_invalidates_the_leadership_claim() {
    let dir = tempfile::tempdir().expect("a folder");
    let mut event_loop = active(dir.path()).await;
    let (operation, result) = OperationWithReplyChannel::new(|_: DecisionContext<'_>| ControllerResult {
        records: vec![records::config_record(
            &ConfigResource::ClusterDefault,
            "retention.ms",
            Some("1"),
        )],
        reply: (),
    });
    let active = event_loop.leadership.deciding().expect("decides");
    active.operate(operation);
    let Next::Propose(_, waiting) = active.next() else {
        panic!("there is something to propose");
    };
    let refused = std::future::ready(Err(ProposalError::NotLeader));
    event_loop.in_flight.push(refused, waiting);
    let settlement = event_loop.in_flight.settled().await;
    event_loop.settle(settlement);
    assert!(matches!(event_loop.leadership, LeadershipState::Invalidated(_)));
    assert_eq!(result.await.expect("is answered"), Err(CallError::NotController));
    event_loop.node.shutdown().await;
}
