//! Tests of the doctor's checks. Each changes one thing in the data of a healthy cluster.

mod authorizers;
mod clocks_and_versions;
mod connections;
mod groups;
mod identity_provider;
mod partitions;
mod resources;
mod restart;

use protocol::BrokerId;
use protocol::grpc::v1::{
    AdminDescribeQuorumResponse, BrokerNode, DescribeHealthResponse, DescribeListenerResponse,
    DiagnoseBrokerResponse, DiskDiagnosis, GroupLagSummary, HealthProblem, IsrShortfall, LagCause,
    LagDiagnosis, ListenerDiagnosis, NodeProcess, PeerDiagnosis, PeerFailure, PeerStep, QuorumReplica,
    StuckReplica,
};
use transport::ConnectFailure;

use super::{validate, validate_restart};
use crate::admin::bootstrap::CallError;
use crate::admin::client_config::ClientSecurity;
use crate::admin::doctor::observation::{
    ClockOffset, CollectedClusterDiagnostics, CollectedDiagnostics, ProbeOutcome, ProbedAddress,
};
use crate::admin::doctor::report::{CheckKind, DoctorReport, FindingSeverity, HealthVerdict};

const BROKERS: [i32; 3] = [1, 2, 3];

fn contact(id: i32) -> ProbedAddress {
    let listener = DescribeListenerResponse {
        broker_id: id,
        cluster_id: "ours".to_owned(),
        listener: "CLIENTS".to_owned(),
        security_protocol: "PLAINTEXT".to_owned(),
        ..Default::default()
    };
    ProbedAddress {
        address: format!("b{id}:9092"),
        outcome: ProbeOutcome::Responded(listener, ClockOffset::default()),
    }
}

fn healthy() -> CollectedClusterDiagnostics {
    let process = NodeProcess {
        version: "0.2".to_owned(),
        clock_ms: 0,
        open_files: Some(819),
        max_open_files: Some(1024),
        disk_problem: None,
        panics: Vec::new(),
        rejected_files: Vec::new(),
    };
    let peer = |node_id| PeerDiagnosis {
        node_id,
        address: format!("n{node_id}:19092"),
        process: Some(process.clone()),
        ..Default::default()
    };
    let diagnosis = |id| DiagnoseBrokerResponse {
        process: Some(process.clone()),
        listeners: vec![ListenerDiagnosis {
            name: "CLIENTS".to_owned(),
            ..Default::default()
        }],
        brokers: BROKERS
            .into_iter()
            .filter(|other| *other != id)
            .map(peer)
            .collect(),
        controllers: [101, 102, 103].map(peer).into(),
        ..Default::default()
    };
    let registered = |broker_id| BrokerNode {
        broker_id,
        version: "0.2+dir-epochs".to_owned(),
        ..Default::default()
    };
    let voter = |node_id| QuorumReplica {
        node_id,
        address: format!("n{node_id}:19092"),
        log_end_offset: 50,
        last_seen_ago_ms: Some(100),
        ..Default::default()
    };
    CollectedClusterDiagnostics {
        entry: contact(1),
        advertised: BROKERS.map(|id| (BrokerId(id), Some(contact(id)))).into(),
        brokers: Ok(BROKERS.map(registered).into()),
        quorum: Ok(AdminDescribeQuorumResponse {
            leader_id: 101,
            high_watermark: 50,
            voters: [101, 102, 103].map(voter).into(),
            ..Default::default()
        }),
        earlier_log_end: None,
        health: Ok(DescribeHealthResponse::default()),
        stuck: Ok(Vec::new()),
        reassignments: Ok(Vec::new()),
        group_lags: Vec::new(),
        diagnoses: BROKERS.map(|id| (BrokerId(id), Ok(diagnosis(id)))).into(),
        authorizers: [].into(),
        features: Ok(Vec::new()),
    }
}

fn collected(change: impl FnOnce(&mut CollectedClusterDiagnostics)) -> CollectedDiagnostics {
    let mut cluster = healthy();
    change(&mut cluster);
    CollectedDiagnostics {
        security: ClientSecurity::default(),
        bootstrap: vec![contact(1)],
        cluster: Some(cluster),
    }
}

fn report(change: impl FnOnce(&mut CollectedClusterDiagnostics)) -> DoctorReport {
    validate(&collected(change))
}

fn restart_verdict(change: impl FnOnce(&mut CollectedClusterDiagnostics)) -> HealthVerdict {
    validate_restart(&collected(change)).verdict()
}

fn quorum(cluster: &mut CollectedClusterDiagnostics) -> &mut AdminDescribeQuorumResponse {
    cluster.quorum.as_mut().unwrap()
}

fn problems(change: impl FnOnce(&mut CollectedClusterDiagnostics)) -> Vec<String> {
    report(change)
        .findings
        .into_iter()
        .map(|finding| finding.problem)
        .collect()
}

fn diagnosis(cluster: &mut CollectedClusterDiagnostics, id: i32) -> &mut DiagnoseBrokerResponse {
    cluster
        .diagnoses
        .get_mut(&BrokerId(id))
        .unwrap()
        .as_mut()
        .unwrap()
}

fn advertised(cluster: &mut CollectedClusterDiagnostics, id: i32) -> &mut ProbedAddress {
    cluster
        .advertised
        .get_mut(&BrokerId(id))
        .unwrap()
        .as_mut()
        .unwrap()
}

/// Changes the result of the connection checks from the brokers `from` to the node `to`.
fn seen(
    cluster: &mut CollectedClusterDiagnostics,
    from: &[i32],
    to: i32,
    change: impl Fn(&mut PeerDiagnosis),
) {
    for id in from {
        let diagnosis = diagnosis(cluster, *id);
        let peers = diagnosis.brokers.iter_mut().chain(&mut diagnosis.controllers);
        peers.filter(|peer| peer.node_id == to).for_each(&change);
    }
}

fn fails_at(step: PeerStep) -> impl Fn(&mut PeerDiagnosis) {
    move |peer| {
        peer.process = None;
        peer.failure = Some(PeerFailure {
            step: step.into(),
            reason: "no".to_owned(),
        });
    }
}

fn health_problem<'a>(cluster: &'a mut CollectedClusterDiagnostics, kind: &str) -> &'a mut HealthProblem {
    let problems = &mut cluster.health.as_mut().unwrap().problems;
    problems.push(HealthProblem {
        kind: kind.to_owned(),
        sentence: kind.to_owned(),
        ..Default::default()
    });
    problems.last_mut().unwrap()
}

#[test]
fn a_healthy_cluster_has_an_empty_report() {
    assert_eq!(report(|_| {}), DoctorReport::default());
}
