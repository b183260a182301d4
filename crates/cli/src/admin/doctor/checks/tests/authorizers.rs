use security::acl::NoAclPolicy::{self, Allow, Reject};

use super::*;
use crate::admin::doctor::observation::BrokerAuthorizer;

fn with(files: [Option<NoAclPolicy>; 3]) -> impl Fn(&mut CollectedClusterDiagnostics) {
    let authorizer = |without_acl| BrokerAuthorizer {
        without_acl,
        super_users: "User:admin".to_owned(),
        accepts_tokens: true,
    };
    move |cluster| {
        let found = files.map(|file| Ok(file.map(authorizer)));
        cluster.authorizers = BROKERS.into_iter().map(BrokerId).zip(found).collect();
    }
}

#[test]
fn an_upgrade_names_the_super_users_whose_tokens_may_be_refused() {
    let report = report(|cluster| {
        with([Some(Reject); 3])(cluster);
        "0.6.0".clone_into(&mut cluster.brokers.as_mut().expect("listed")[0].version);
    });
    assert!(
        report
            .notes
            .iter()
            .any(|note| note.problem.contains("The super users are User:admin"))
    );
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
