//! Tests of the text report and of invalid arguments.

use harness::free_port;
use harness::server_node::{loopback, ottla};

#[test]
fn a_report_lists_the_problem_the_next_step_and_skipped_checks() {
    let closed = loopback(free_port()).to_string();
    let output = ottla(&["doctor", "--interval=1", "--bootstrap-server", &closed])
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        format!(
            "critical [bootstrap] Cannot use the bootstrap server {closed}: the connection is refused.\n  \
             Set --bootstrap-server to an address that clients can reach. If it is right, check that the broker runs \
             and that no firewall is in the way.\n\n\
             Could not be checked: the cluster: no bootstrap server can be used.\n\
             1 problem found.\n"
        )
    );
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn invalid_arguments_are_reported() {
    let closed = loopback(free_port()).to_string();
    for (arguments, code, words) in [
        (
            ["doctor", "--bootstrap-server=127.0.0.1"],
            2,
            "\"127.0.0.1\" has no port",
        ),
        (
            ["doctor", "--bootstrap-server=:1"],
            2,
            "\":1\" is not of the form host:port",
        ),
        (["doctor", "--bootstrap-server=,"], 2, "names no broker"),
        (["doctor", "--command-config=missing"], 2, "cannot read missing"),
        (["doctor", "--interval=0"], 2, "0 is not in 1..=3600"),
        (["top", "--interval=1"], 1, "top needs a terminal"),
    ] {
        let output = ottla(&arguments)
            .env("OTTLA_BOOTSTRAP_SERVER", &closed)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(words),
            "{output:?}"
        );
    }
}
