use security::acl::NoAclPolicy::{self, Allow, Reject};

use super::*;

fn with(files: [Option<NoAclPolicy>; 3]) -> impl Fn(&mut CollectedClusterDiagnostics) {
    move |cluster| cluster.authorizers = BROKERS.into_iter().map(BrokerId).zip(files.map(Ok)).collect()
}

#[test]
fn an_upgrade_waits_until_the_brokers_agree_on_resources_without_acls() {
    let differing = with([Some(Allow), Some(Reject), Some(Allow)]);
    assert_eq!(restart_verdict(&differing), HealthVerdict::Unhealthy);
    assert!(problems(&differing)[0].contains("true on brokers 1 and 3 and false on broker 2"));
    assert_eq!(report(with([Some(Allow); 3])), DoctorReport::default());
}

#[test]
fn turning_acls_on_is_a_safe_restart() {
    let halfway = with([Some(Allow), None, None]);
    assert_eq!(restart_verdict(&halfway), HealthVerdict::Healthy);
    assert!(report(&halfway).notes[0].problem.contains("brokers 2 and 3"));
}
