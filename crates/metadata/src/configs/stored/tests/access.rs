use security::Principal;
use security::acl::{Authorizer, NoAclPolicy};

use super::*;

const ON: &str = "authorizer.class.name=A\nsuper.users=User:admin";
const OPEN: &str = "authorizer.class.name=A\nsuper.users=User:admin\nallow.everyone.if.no.acl.found=true";
const RESCUE: &str = "authorizer.class.name=A\nsuper.users= User:admin; User:CN=a b";

impl Cluster {
    fn admits_one_without(&self, role: ReadBy) -> bool {
        check_authorizer(
            &self.image,
            role,
            BrokerId(9),
            &file_settings(&node(9, "authorizer.class.name= ")),
        )
        .is_ok()
    }

    /// The number of super users and the policy that apply on a broker with this file.
    fn in_effect(&self, id: i32, file: &str) -> (usize, NoAclPolicy) {
        let names = Lines(file).principals("super.users");
        let own = Authorizer {
            super_users: names.map(|name| Principal::parse(name.trim()).unwrap()).collect(),
            without_acl: if file == OPEN {
                NoAclPolicy::Allow
            } else {
                NoAclPolicy::Reject
            },
        };
        let found = authorizer_in_effect(&self.image, ReadBy::Brokers, BrokerId(id), &own);
        (found.super_users.len(), found.without_acl)
    }
}

#[test]
fn each_broker_uses_its_own_file_until_the_last_has_an_authorizer() {
    let mut cluster = Cluster::new(&[Some(""), Some("")]);
    cluster.start(1, OPEN);
    assert_eq!(cluster.in_effect(1, OPEN), (1, NoAclPolicy::Allow));
    assert!(cluster.admits_one_without(ReadBy::Brokers));
    assert_eq!(file_disagreements(&cluster.image).len(), 1);
    cluster.start(2, OPEN);
    assert_eq!(cluster.in_effect(1, OPEN), (1, NoAclPolicy::Allow));
    assert!(!cluster.admits_one_without(ReadBy::Brokers));
    assert_eq!(file_disagreements(&cluster.image), []);
}

#[test]
fn removing_the_last_broker_without_an_authorizer_enforces_acls() {
    let mut cluster = Cluster::new(&[Some(""), Some(ON)]);
    assert!(cluster.admits_one_without(ReadBy::Brokers));
    cluster.unregister(1);
    assert!(!cluster.admits_one_without(ReadBy::Brokers));
    assert_eq!(cluster.in_effect(2, ON), (1, NoAclPolicy::Reject));
}

#[test]
fn one_file_opens_nothing_and_all_files_do() {
    for (file, changed) in [
        (OPEN, (1, NoAclPolicy::Allow)),
        (RESCUE, (2, NoAclPolicy::Reject)),
    ] {
        let mut cluster = Cluster::new(&[Some(ON), Some(ON)]);
        for id in [3, 1] {
            cluster.start(id, file);
            assert_eq!(cluster.in_effect(id, file), (1, NoAclPolicy::Reject));
        }
        cluster.start(2, file);
        assert_eq!(cluster.in_effect(3, file), changed);
    }
}

#[test]
fn an_upgrade_neither_adds_nor_removes_a_brokers_super_users() {
    let mut cluster = Cluster::new(&[None, None, None]);
    let files = [(1, "authorizer.class.name=A"), (2, RESCUE), (3, OPEN)];
    for (id, file) in files {
        assert!(cluster.admits_one_without(ReadBy::Brokers));
        cluster.start(id, file);
    }
    let found = files.map(|(id, file)| cluster.in_effect(id, file));
    assert_eq!(found, [0, 2, 1].map(|users| (users, NoAclPolicy::Reject)));
}

#[test]
fn a_super_user_in_every_file_counts_although_the_files_differ() {
    let other = format!("{RESCUE};User:second");
    let mut cluster = Cluster::new(&[Some(ON), Some(ON), Some(ON)]);
    cluster.start(1, RESCUE);
    cluster.start(2, &other);
    assert_eq!(cluster.in_effect(1, RESCUE).0, 1);
    cluster.unregister(3);
    assert_eq!(
        (cluster.in_effect(1, RESCUE).0, cluster.in_effect(2, &other).0),
        (2, 2)
    );
}

#[test]
fn a_majority_of_the_controllers_confirms_a_super_user() {
    let mut cluster = Cluster::new(&[Some(ON), Some(ON)]);
    cluster.probe(&[(101, ON), (102, ON), (103, ON)]);
    cluster.start(1, RESCUE);
    cluster.probe(&[(101, RESCUE), (102, ON), (103, "-")]);
    assert_eq!(cluster.in_effect(1, RESCUE).0, 1);
    cluster.probe(&[(101, RESCUE), (102, RESCUE), (103, "-")]);
    assert_eq!(
        (cluster.in_effect(1, RESCUE).0, cluster.in_effect(2, ON).0),
        (2, 1)
    );
}

#[test]
fn only_a_release_ends_the_enforcement_and_a_restart_does_not_undo_it() {
    let roles = [ReadBy::Brokers, ReadBy::Controllers];
    let mut cluster = Cluster::new(&[Some(ON)]);
    cluster.probe(&[(101, ON)]);
    cluster.probe(&[(101, "")]);
    assert_eq!(roles.map(|role| cluster.admits_one_without(role)), [false; 2]);
    cluster.probe(&[(101, ON)]);
    cluster.apply(release_records(true));
    cluster.start(1, ON);
    cluster.probe(&[(101, ON)]);
    assert_eq!(roles.map(|role| cluster.admits_one_without(role)), [true; 2]);
    cluster.apply(release_records(false));
    cluster.apply(missing_value_records(&cluster.image));
    assert_eq!(roles.map(|role| cluster.admits_one_without(role)), [false; 2]);

    cluster.apply(release_records(true));
    cluster.start(1, "");
    cluster.start(1, ON);
    assert!(!cluster.admits_one_without(ReadBy::Brokers));
}

#[test]
fn acls_may_have_been_turned_off_during_a_rollback() {
    let mut cluster = Cluster::new(&[Some(ON), Some(ON)]);
    cluster.probe(&[(101, ON)]);
    cluster.register(1, None);
    assert!(!cluster.admits_one_without(ReadBy::Brokers));
    cluster.register(2, None);
    for id in [1, 2] {
        assert!(
            cluster.admits_one_without(ReadBy::Brokers) && cluster.admits_one_without(ReadBy::Controllers)
        );
        cluster.start(id, "");
    }
}

#[test]
fn the_key_of_the_release_is_the_brokers_stored_authorizer() {
    let cluster = Cluster::new(&[Some(ON)]);
    assert!(
        cluster
            .image
            .config(&ConfigResource::ClusterDefault, STORED_AUTHORIZER_KEY)
            .is_some()
    );
    assert!(
        is_stored_access_key(STORED_AUTHORIZER_KEY)
            && is_stored_access_key("ottla.stored.controller.super.users")
    );
    assert!(!is_stored_access_key("ottla.stored.log.retention.ms"));
}
