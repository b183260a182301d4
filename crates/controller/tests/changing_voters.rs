//! Tests for adding and removing controllers in a running quorum: growing from one to three, replacing a disk under the
//! same node id, and a new leader finishing a change that its predecessor began.

use std::net::SocketAddr;
use std::sync::Arc;

use metadata::ClusterImage;
use protocol::grpc::v1::controller_client::ControllerClient;
use protocol::grpc::v1::{
    AddVoterReply, AddVoterRequest, ControllerReplyHeader, DescribeQuorumReply, DescribeQuorumRequest,
    KafkaError, RemoveVoterRequest,
};
use protocol::{BrokerId, DirectoryId, ErrorCode};
use storage::format::meta_properties;
use tokio::time::{Instant, sleep, timeout};

use crate::support::seats::{Running, Seat, founded, list};
use crate::support::{FakeBroker, TIMEOUT, channel};

const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_millis(20);

/// Sends a request to the active controller, and retries while there is none.
async fn ask<T>(
    running: &[Running],
    mut call: impl AsyncFnMut(ControllerClient<tonic::transport::Channel>) -> Option<T>,
) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        // A removed controller does not know the active one.
        let mut known = running
            .iter()
            .filter_map(|controller| controller.handle.active().borrow().active.clone());
        if let Some(active) = known.next() {
            let address: SocketAddr = active.address.parse().unwrap();
            if let Some(response) = call(ControllerClient::new(channel(address))).await {
                return response;
            }
        }
        assert!(Instant::now() < deadline, "nobody stays active");
        sleep(RETRY_INTERVAL).await;
    }
}

/// Returns `None` if the controller is no longer active or has stopped.
fn output(header: Option<ControllerReplyHeader>) -> Option<KafkaError> {
    let error = header?.error.unwrap_or_default();
    (error.code != i32::from(ErrorCode::NotController.code())).then_some(error)
}

async fn add(running: &[Running], seat: &Seat, timeout_ms: u32) -> AddVoterReply {
    let request = AddVoterRequest {
        address: seat.address.to_string(),
        timeout_ms,
        ..AddVoterRequest::default()
    };
    let responded = ask(running, async |mut client| {
        let reply = client.add_voter(request.clone()).await.ok()?.into_inner();
        let error = output(reply.header.clone())?;
        Some(AddVoterReply {
            error: reply.error.or(Some(error)),
            ..reply
        })
    });
    responded.await
}

async fn remove(running: &[Running], node: i32, directory: Option<DirectoryId>) -> KafkaError {
    let request = RemoveVoterRequest {
        node_id: node,
        directory_id: directory.map_or_else(Vec::new, DirectoryId::to_vec).into(),
    };
    let responded = ask(running, async |mut client| {
        output(
            client
                .remove_voter(request.clone())
                .await
                .ok()?
                .into_inner()
                .header,
        )
    });
    responded.await
}

async fn describe(running: &[Running]) -> DescribeQuorumReply {
    let described = ask(running, async |mut client| {
        let reply = client.describe_quorum(DescribeQuorumRequest {}).await;
        let reply = reply.ok()?.into_inner();
        output(reply.header.clone())?;
        Some(reply)
    });
    described.await
}

fn expect_added(added: &AddVoterReply, seat: &Seat) {
    let error = added.error.clone().unwrap_or_default();
    assert_eq!(error.code, 0, "{}", error.message);
    assert_eq!(added.node_id, seat.id.get());
    assert_eq!(
        DirectoryId::from_slice(&added.directory_id),
        Some(directory(seat))
    );
}

fn expect_removed(error: &KafkaError) {
    assert_eq!(error.code, 0, "{}", error.message);
}

fn directory(seat: &Seat) -> DirectoryId {
    meta_properties::load(seat.dir.path())
        .unwrap()
        .unwrap()
        .directory_id
}

fn voters(quorum: &DescribeQuorumReply) -> Vec<i32> {
    quorum.voters.iter().map(|voter| voter.node_id).collect()
}

/// Registers a broker, so that there is an entry to commit, and waits until all of these controllers have applied it.
async fn commit(running: &[Running], id: i32) {
    let mut broker = FakeBroker::new(id).await;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let (_, address) = running[0].active().await;
        let joined = broker.try_join(address.parse().unwrap()).await;
        if joined.is_ok() {
            break;
        }
        assert!(Instant::now() < deadline, "{joined:?}");
        sleep(RETRY_INTERVAL).await;
    }
    for controller in running {
        let mut images = controller.handle.images();
        let has = |image: &Arc<ClusterImage>| image.brokers.contains_key(&BrokerId(id));
        timeout(TIMEOUT, images.wait_for(has)).await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quorum_grows_from_one_to_three_and_removes_the_first_voter() {
    let mut first = Seat::new(101).await;
    let alone = list([&first]);
    let mut running = vec![first.start(&alone).await.unwrap()];
    let mut broker = FakeBroker::new(1).await;
    let (_, address) = running[0].active().await;
    broker.try_join(address.parse().unwrap()).await.unwrap();
    // The new controllers' configurations list the existing quorum, with or without themselves.
    let (mut second, mut third) = (Seat::new(102).await, Seat::new(103).await);
    let with_itself = list([&first, &second]);
    for (seat, voters) in [(&mut second, &with_itself), (&mut third, &alone)] {
        let newcomer = seat.start(voters).await.unwrap();
        newcomer.waits("ottla quorum add").await;
        running.push(newcomer);
        expect_added(&add(&running, seat, 60_000).await, seat);
        expect_added(&add(&running, seat, 60_000).await, seat);
    }
    let quorum = describe(&running).await;
    assert_eq!(voters(&quorum), [101, 102, 103]);
    let told = [101, 102, 103].map(BrokerId);
    broker.until(|broker| broker.voters == told).await;
    commit(&running, 2).await;

    // The leader removes itself, and the quorum continues without it.
    let wrong = remove(&running, 101, Some(DirectoryId::random())).await;
    assert_eq!(
        wrong.code,
        i32::from(ErrorCode::VoterNotFound.code()),
        "{}",
        wrong.message
    );
    expect_removed(&remove(&running, 101, Some(directory(&first))).await);
    let removed = running.remove(0);
    removed.waits("was removed from the quorum").await;
    commit(&running, 3).await;
    removed.stop().await;
    assert_eq!(voters(&describe(&running).await), [102, 103]);

    // Even after a restart, the removed controller does not form its own quorum.
    let removed = first.start(&alone).await.unwrap();
    removed.waits("was removed from the quorum").await;
    removed.stop().await;
    for controller in running {
        controller.stop().await;
    }
    // Their configuration files still list the first controller.
    let mut running = vec![
        second.start(&with_itself).await.unwrap(),
        third.start(&alone).await.unwrap(),
    ];
    commit(&running, 4).await;
    expect_removed(&remove(&running, 102, None).await);
    let last = running.pop().unwrap();
    commit(std::slice::from_ref(&last), 5).await;
    let refused = remove(std::slice::from_ref(&last), 103, None).await;
    assert_eq!(
        refused.code,
        i32::from(ErrorCode::InvalidRequest.code()),
        "{}",
        refused.message
    );
    for controller in running.into_iter().chain([last]) {
        controller.stop().await;
    }
}

/// A new controller that starts from a snapshot learns the members from it, not from log entries.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_controller_learns_the_voters_from_a_snapshot() {
    let mut seats = [Seat::new(101).await, Seat::new(102).await];
    for seat in &mut seats {
        seat.raft.snapshot_every = 10;
        seat.raft.keep_entries = 1;
    }
    let [first, second] = &mut seats;
    let alone = list([&*first]);
    let mut running = vec![first.start(&alone).await.unwrap()];
    for id in 1..20 {
        commit(&running, id).await;
    }
    let newcomer = second.start(&alone).await.unwrap();
    newcomer.waits("ottla quorum add").await;
    running.push(newcomer);
    expect_added(&add(&running, second, 60_000).await, second);
    commit(&running, 20).await;
    let log = second.dir.path().join("__cluster_metadata-0");
    let mut files = std::fs::read_dir(log).unwrap().map(Result::unwrap);
    let is_snapshot =
        |file: std::fs::DirEntry| file.path().extension().is_some_and(|end| end == "checkpoint");
    assert!(files.any(is_snapshot), "what it missed was gone from the log");
    for id in 21..40 {
        commit(&running, id).await;
    }
    for controller in running {
        controller.stop().await;
    }
    let running = [
        first.start(&alone).await.unwrap(),
        second.start(&alone).await.unwrap(),
    ];
    commit(&running, 40).await;
    assert_eq!(voters(&describe(&running).await), [101, 102]);
    for controller in running {
        controller.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_is_replaced_under_the_same_node_id() {
    let (mut seats, mut running) = founded().await;
    let list = list(&seats);
    commit(&running, 0).await;
    running.pop().unwrap().stop().await;
    let lost = directory(&seats[2]);
    let lost_disk = seats[2].wipe();
    let wiped = seats[2].start(&list).await.unwrap();
    wiped.waits("ottla quorum replace").await;
    let refused = add(&running, &seats[2], 60_000).await;
    let error = refused.error.unwrap();
    assert_eq!(
        error.code,
        i32::from(ErrorCode::DuplicateVoter.code()),
        "{}",
        error.message
    );
    assert!(error.message.contains(&lost.to_string()), "{}", error.message);
    assert_eq!(refused.node_id, 103, "it says who answers");

    expect_removed(&remove(&running, 103, Some(lost)).await);
    expect_added(&add(&running, &seats[2], 60_000).await, &seats[2]);
    // The new controller's vote counts: it is needed for a majority once one of the others stops.
    running.remove(0).stop().await;
    running.push(wiped);
    commit(&running, 1).await;

    // The old disk reappears on another machine.
    let _in_use = seats[2].swap(lost_disk).await;
    let mut from_the_past = seats.pop().unwrap();
    let back = from_the_past.start(&list).await.unwrap();
    back.waits("was removed from the quorum").await;
    commit(&running, 2).await;
    for controller in running.into_iter().chain([back]) {
        controller.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_finishes_adding_a_voter() {
    let (seats, mut running) = founded().await;
    commit(&running, 1).await;
    let list = list(&seats);
    let mut fourth = Seat::new(104).await;
    let newcomer = fourth.start(&list).await.unwrap();
    newcomer.waits("ottla quorum add").await;
    // The controller is committed as a learner, so no commit waits for its vote.
    let begun = add(&running, &fourth, 0).await.error.unwrap_or_default();
    let timed_out = i32::from(ErrorCode::RequestTimedOut.code());
    assert!([0, timed_out].contains(&begun.code), "{}", begun.message);
    let (leader, _) = running[0].active().await;
    let at = seats.iter().position(|seat| seat.id == leader).unwrap();
    running.remove(at).stop().await;
    running.push(newcomer);
    let deadline = Instant::now() + TIMEOUT;
    while voters(&describe(&running).await) != [101, 102, 103, 104] {
        assert!(Instant::now() < deadline, "it never votes");
        sleep(RETRY_INTERVAL).await;
    }
    // The remaining voters would need the dead one for a majority.
    let mut others = seats.iter().filter(|seat| seat.id != leader);
    let (one, other) = (others.next().unwrap().id.get(), others.next().unwrap().id.get());
    expect_removed(&remove(&running, one, None).await);
    let refused = remove(&running, other, None).await;
    let code = i32::from(ErrorCode::InvalidRequest.code());
    assert_eq!(refused.code, code, "{}", refused.message);
    assert!(
        refused
            .message
            .contains(&format!("controller {leader} does not respond")),
        "{}",
        refused.message
    );
    expect_removed(&remove(&running, leader.get(), None).await);
    expect_removed(&remove(&running, other, None).await);
    for controller in running {
        controller.stop().await;
    }
}
