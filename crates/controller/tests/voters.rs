//! Tests that a quorum is bootstrapped only once and by all of its voters, that a voter is identified by its node id
//! and directory id, and that it is reached at its configured address.

use controller::{RaftStartError, StartError, StorageFormattingTrigger};
use storage::format::meta_properties;
use tokio::time::timeout;

use crate::support::TIMEOUT;
use crate::support::seats::{Seat, format, founded, list};

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_waits_for_all_voters() {
    let mut seats = [Seat::new(101).await, Seat::new(102).await, Seat::new(103).await];
    let voters = list(&seats);
    let first = seats[0].start(&voters).await.unwrap();
    let second = seats[1].start(&voters).await.unwrap();
    for waiting in [&first, &second] {
        let output = waiting.waits("no response from: 103").await;
        assert!(output.contains("empty metadata log"), "{output}");
    }
    let third = seats[2].start(&voters).await.unwrap();
    for controller in [&first, &second, &third] {
        controller.active().await;
    }
    for controller in [first, second, third] {
        let mut waits = controller.handle.waits();
        timeout(TIMEOUT, waits.wait_for(Option::is_none))
            .await
            .unwrap()
            .unwrap();
        controller.stop().await;
    }
}

/// The bootstrapping controller dies between its first entry and the first election, or soon after. Either way, its
/// next start completes the bootstrap.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_bootstrap_completes_after_a_restart() {
    let mut seats = [Seat::new(101).await, Seat::new(102).await, Seat::new(103).await];
    let voters = list(&seats);
    let founder = seats[0].start(&voters).await.unwrap();
    founder.waits("no response from").await;
    let others = [
        seats[1].start(&voters).await.unwrap(),
        seats[2].start(&voters).await.unwrap(),
    ];
    // It stops waiting once it has bootstrapped the quorum.
    let mut waits = founder.handle.waits();
    timeout(TIMEOUT, waits.wait_for(Option::is_none))
        .await
        .unwrap()
        .unwrap();
    founder.stop().await;
    let founder = seats[0].start(&voters).await.unwrap();
    for controller in [&founder, &others[0], &others[1]] {
        controller.active().await;
    }
    for controller in others.into_iter().chain([founder]) {
        controller.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn editing_the_voter_list_does_not_grow_the_quorum() {
    let mut old = Seat::new(101).await;
    let alone = old.start(&list([&old])).await.unwrap();
    alone.active().await;
    let (mut second, mut third) = (Seat::new(102).await, Seat::new(103).await);
    let three = list([&old, &second, &third]);
    let newcomers = [
        second.start(&three).await.unwrap(),
        third.start(&three).await.unwrap(),
    ];
    for newcomer in &newcomers {
        let output = newcomer.waits("a quorum with the voters 101").await;
        assert!(output.contains("ottla quorum add"), "{output}");
    }
    alone.stop().await;

    // With the new list in its file too, the old controller does not start, and the new ones still do not bootstrap.
    let refused = old.start(&three).await.err().unwrap();
    assert!(
        matches!(refused, StartError::Raft(RaftStartError::OtherVoters { .. })),
        "{refused}"
    );
    let output = refused.to_string();
    for words in ["voters 101, 102, 103", "has the voters 101.", "voters=101@"] {
        assert!(output.contains(words), "{output} lacks {words}");
    }
    for newcomer in &newcomers {
        newcomer.waits("no response from: 101").await;
    }
    let alone = old.start(&list([&old])).await.unwrap();
    alone.active().await;
    for controller in newcomers.into_iter().chain([alone]) {
        controller.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reformatted_disk_does_not_vote() {
    let (mut seats, mut running) = founded().await;
    let voters = list(&seats);
    // Two disks are wiped in turn. After the second, the healthy controller has no majority and must not get one.
    running.pop().unwrap().stop().await;
    let lost = meta_properties::load(seats[2].dir.path())
        .unwrap()
        .unwrap()
        .directory_id;
    seats[2].wipe();
    let wiped = seats[2].start(&voters).await.unwrap();
    let output = wiped.waits("has no vote").await;
    assert!(output.contains(&lost.to_string()), "{output}");
    for healthy in &running {
        healthy.active().await;
    }
    running.pop().unwrap().stop().await;
    seats[1].wipe();
    let second = seats[1].start(&voters).await.unwrap();
    second.waits("has no vote").await;
    let mut view = running[0].handle.active();
    timeout(TIMEOUT, view.wait_for(|view| !view.is_self))
        .await
        .unwrap()
        .unwrap();
    wiped.waits("has no vote").await;
    for controller in running.into_iter().chain([wiped, second]) {
        controller.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn controllers_with_new_addresses_find_each_other_and_advertise_them() {
    let (mut seats, running) = founded().await;
    for controller in running {
        controller.stop().await;
    }
    for seat in &mut seats {
        seat.move_port().await;
    }
    let voters = list(&seats);
    let mut running = Vec::new();
    for seat in &mut seats {
        running.push(seat.start(&voters).await.unwrap());
    }
    for controller in &running {
        let (id, address) = controller.active().await;
        assert!(
            voters.contains(&(id, address.clone())),
            "{id} is not at {address}"
        );
    }
    for controller in running {
        controller.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_is_bound_to_its_directory_id() {
    let mut seat = Seat::new(101).await;
    let voters = list([&seat]);
    let alone = seat.start(&voters).await.unwrap();
    alone.active().await;
    alone.stop().await;
    std::fs::remove_file(seat.dir.path().join("meta.properties")).unwrap();
    format(seat.dir.path(), seat.id);
    let refused = seat.start(&voters).await.err().unwrap().to_string();
    assert!(refused.contains("meta.properties"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn automatic_formatting_needs_every_bootstrap_server_to_be_empty() {
    for is_in_voters_key in [true, false] {
        let (mut first, mut second) = (Seat::new(101).await, Seat::new(102).await);
        let servers = vec![first.address.to_string(), second.address.to_string()];
        (first.formatting, first.bootstrap_servers) = (StorageFormattingTrigger::Automatic, servers);
        let mut voters = list([&first]);
        if !is_in_voters_key {
            controller::initial_controllers::store(first.dir.path(), &std::mem::take(&mut voters)).unwrap();
        }
        let founder = first.start(&voters).await.unwrap();
        founder.waits(&format!("{}: ", second.address)).await;

        controller::join_only(second.dir.path()).unwrap();
        let blank = second.start(&list([&first])).await.unwrap();
        founder.active().await;
        founder.stop().await;
        blank.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_voter_on_a_new_disk_yields_to_the_quorum_of_its_predecessor() {
    let (mut seats, mut running) = founded().await;
    // It bootstraps before it serves its port, or else waits for calls. A slow caller may come after either.
    for (formatting, reason) in [
        (
            StorageFormattingTrigger::AutomaticOnLoopback,
            "bootstrapped a second quorum",
        ),
        (
            StorageFormattingTrigger::Automatic,
            "has an earlier disk of this controller",
        ),
    ] {
        running.pop().unwrap().stop().await;
        seats[2].wipe();
        seats[2].formatting = formatting;
        let alone = list([&seats[2]]);
        let wiped = seats[2].start(&alone).await.unwrap();
        wiped.waits(reason).await;
        running.push(wiped);
    }
    for controller in running {
        controller.stop().await;
    }
}
