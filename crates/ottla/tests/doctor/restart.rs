//! `--before-restart`, the guard of a rolling restart.

use std::process::Command;
use std::time::Instant;

use super::cluster::DoctorCluster;
use super::run::{WAIT_TIMEOUT, doctor, expect, run};
use harness::free_port;
use harness::server_node::{loopback, ottla};

fn guard(port: u16) -> Command {
    let mut command = doctor(loopback(port));
    command.arg("--before-restart");
    command
}

/// Removes a voter, and waits until the quorum has `left` voters.
fn remove_voter(port: u16, id: &str, left: usize) {
    let quorum = |arguments: &[&str]| {
        let mut command = ottla(&["quorum"]);
        command
            .args(arguments)
            .env("OTTLA_BOOTSTRAP_SERVER", loopback(port).to_string());
        command.output().unwrap()
    };
    let deadline = Instant::now() + WAIT_TIMEOUT;
    // An election may interrupt the request, before or after it takes effect.
    loop {
        let removal = quorum(&["remove", id]);
        let status = quorum(&["status", "--output=json"]);
        let rows: Vec<serde_json::Value> = serde_json::from_slice(&status.stdout).unwrap_or_default();
        if rows.iter().filter(|row| row["role"] != "observer").count() == left {
            return;
        }
        assert!(Instant::now() < deadline, "{removal:?}\n{status:?}");
    }
}

#[test]
fn a_single_controller_can_restart() {
    let (cluster, port) = (DoctorCluster::with_controllers(1), free_port());
    let _brokers = [cluster.broker(1, port, &[]), cluster.broker(2, free_port(), &[])];
    expect(&mut guard(port), &[]);
}

#[test]
fn a_removed_voter_blocks_a_restart() {
    let (cluster, port) = (DoctorCluster::with_controllers(3), free_port());
    let _broker = cluster.broker(1, port, &[]);
    remove_voter(port, "103", 2);
    expect(
        &mut guard(port),
        &["quorum: The controller quorum has an even number of voters (101, 102) and tolerates no failure.…"],
    );
    remove_voter(port, "102", 1);
    expect(
        &mut guard(port),
        &["quorum: The controller quorum has only one voter (101) and tolerates no failure.…"],
    );
}

#[test]
fn a_voter_that_has_just_failed_blocks_a_restart() {
    let (mut cluster, port) = (DoctorCluster::with_controllers(3), free_port());
    let _broker = cluster.broker(1, port, &[]);
    expect(&mut guard(port), &[]);
    // The broker still has the healthy results in its cache. The very first run must fail, so there is no retry.
    cluster.controllers.kill(&[103]);
    let (lines, _) = run(&mut guard(port));
    assert!(!lines.is_empty(), "the guard passed");
}
