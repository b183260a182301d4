//! Executes the marker commands of this broker's coordinators: sends the requests that [`PendingMarkers`] produces and
//! feeds the responses back to it.

use std::sync::Arc;
use std::time::Duration;

use coordinator::transaction::{
    TransactionRequest, WriteTxnMarkersCommand, WriteTxnMarkersProgressReport, WriteTxnMarkersResult,
};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use protocol::batch::TransactionOutcome;
use protocol::grpc::v1::MissedMarkerRecord;
use protocol::{BrokerId, ErrorCode};
use replication::EndTransaction;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::pending::{InFlightMarker, LeaderLocation, MetadataRefreshId, PendingMarkers};
use super::{missed, write_markers_locally};
use crate::context::BrokerContext;
use crate::coordinators::transactions::WriteTxnMarkersCommandQueue;
use crate::tiered_storage::writes_to_tiered_topic;

/// How long a leader may wait for replication before the marker is retried. A leader that resigns responds immediately.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before retrying a failed attempt to catch up with the controller's metadata.
const CHECK_BACKOFF: Duration = Duration::from_millis(200);
/// The maximum number of marker commands, and of request outcomes, that the transaction marker writer takes from its
/// queues in one loop iteration.
const MAX_EVENTS_PER_ROUND: usize = 4096;

/// The maximum number of markers per request. Requests are limited in size, and a new coordinator may have to write the
/// markers of every transaction that its predecessor was ending.
const MAX_PER_REQUEST: usize = 10_000;

/// The outcome of an asynchronous request that the transaction marker writer made.
enum MarkerWriterEvent {
    ResponseReceived(InFlightMarker, Result<(), ErrorCode>),
    Reported(WriteTxnMarkersProgressReport, Result<(), ErrorCode>),
    MetadataChecked(MetadataRefreshId),
}

/// The channel on which the outcomes of asynchronous requests return to the transaction marker writer.
type MarkerEventSender = mpsc::UnboundedSender<MarkerWriterEvent>;

/// Writes markers until `stop`. The next coordinator reissues the commands for any that remain unwritten.
pub async fn write_markers(
    broker: Arc<BrokerContext>,
    mut orders: WriteTxnMarkersCommandQueue,
    stop: CancellationToken,
) {
    let mut images = broker.images.subscribe();
    let mut image = Arc::clone(&images.borrow());
    let mut pending = PendingMarkers::default();
    // The queue is bounded by the work in flight.
    let (event_sender, mut events) = mpsc::unbounded_channel();
    let mut work: FuturesUnordered<BoxFuture<'static, ()>> = FuturesUnordered::new();
    let (mut ordered, mut received_events) = (Vec::new(), Vec::new());
    let (mut holds, mut held_until) = (broker.commit_hold.subscribe(), None);
    loop {
        let deadline = pending.next_deadline().into_iter().chain(held_until).min();
        tokio::select! {
            () = stop.cancelled() => return,
            count = orders.recv_many(&mut ordered, MAX_EVENTS_PER_ROUND) => if count == 0 { return },
            _ = events.recv_many(&mut received_events, MAX_EVENTS_PER_ROUND) => {}
            Some(()) = work.next() => {}
            _ = holds.changed() => {}
            changed = images.changed() => if changed.is_err() { return },
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
        }
        let now = Instant::now();
        // A cut needs a moment at which no transaction on a tiered topic has only some of its commit markers.
        let hold = broker.commit_hold.current();
        held_until = hold.map(|hold| hold.until);
        let is_held = |order: &WriteTxnMarkersCommand| {
            hold.is_some()
                && order.marker.end == TransactionOutcome::Commit
                && writes_to_tiered_topic(&broker.images.current(), &order.partitions)
        };
        let mut held_ids = std::collections::BTreeSet::new();
        let may_begin = |order: &mut WriteTxnMarkersCommand| {
            if is_held(order) {
                held_ids.insert(order.transactional_id.clone());
            }
            // The commands of one transactional id keep their order.
            !held_ids.contains(&order.transactional_id)
        };
        for order in ordered.extract_if(.., may_begin) {
            pending.take(order, now);
        }
        for event in received_events.drain(..) {
            match event {
                MarkerWriterEvent::ResponseReceived(sent, response) => {
                    pending.responded(&sent, response, now);
                }
                MarkerWriterEvent::Reported(report, response) => pending.reported(&report, response, now),
                MarkerWriterEvent::MetadataChecked(check) => pending.metadata_checked(check),
            }
        }
        // After the events: the image must be at least as new as the one that completed a check.
        let latest = Arc::clone(&images.borrow_and_update());
        if !Arc::ptr_eq(&image, &latest) {
            if latest
                .undelete
                .changed_since(&image.undelete)
                .any(|id| latest.topics.contains_key(&id))
            {
                pending.topic_restored();
            }
            pending.cluster_changed();
            image = latest;
        }
        let todo = pending.due(now, |place| LeaderLocation::of(&image, place));
        if let Some(hold) = hold.filter(|hold| !hold.is_drained)
            && !pending.commands().any(is_held)
        {
            broker.commit_hold.mark_drained(hold.id);
        }
        if let Some(check) = todo.check {
            work.push(Box::pin(check_metadata(
                Arc::clone(&broker),
                check,
                event_sender.clone(),
            )));
        }
        for (leader, mut markers) in todo.calls {
            while !markers.is_empty() {
                let rest = markers.split_off(markers.len().min(MAX_PER_REQUEST));
                let call = send(Arc::clone(&broker), leader, markers, event_sender.clone());
                work.push(Box::pin(call));
                markers = rest;
            }
        }
        for report in todo.reports {
            let command = pending.command(&report.transactional_id);
            let missed =
                command.map_or_else(Vec::new, |command| missed::find(&image, command, &report.markers));
            work.push(Box::pin(notify(
                Arc::clone(&broker),
                report,
                missed,
                event_sender.clone(),
            )));
        }
    }
}

/// Waits until the broker's metadata image is known to be current, however long the controller is unavailable.
async fn check_metadata(
    broker: Arc<BrokerContext>,
    check: MetadataRefreshId,
    event_sender: MarkerEventSender,
) {
    while let Err(error) = broker.controller.current_image().await {
        tracing::debug!(%error, "transaction markers for partitions that this broker does not know are delayed, \
            because it cannot refresh its metadata from the controller");
        sleep(CHECK_BACKOFF).await;
    }
    drop(event_sender.send(MarkerWriterEvent::MetadataChecked(check)));
}

/// Sends markers to one leader in one request, and emits exactly one result per marker.
async fn send(
    broker: Arc<BrokerContext>,
    leader: BrokerId,
    markers: Vec<InFlightMarker>,
    event_sender: MarkerEventSender,
) {
    let deadline = Instant::now() + TIMEOUT;
    let timestamp = broker.clock.stamp_ms();
    let ends = markers.iter().map(|sending| {
        let end = EndTransaction {
            producer_id: sending.producer.id,
            producer_epoch: sending.producer.epoch,
            marker: sending.marker,
            version: sending.version,
            timestamp,
        };
        (sending.tp, end)
    });
    let ends: Vec<_> = ends.collect();
    let mut responses = if leader == broker.config.node_id {
        write_markers_locally(&broker, ends, deadline).boxed()
    } else {
        broker.peers.write_markers(leader, &ends, deadline).boxed()
    };
    let mut unanswered: Vec<Option<InFlightMarker>> = markers.into_iter().map(Some).collect();
    // The receiver is gone if the broker is shutting down.
    let notify =
        |sent, response| drop(event_sender.send(MarkerWriterEvent::ResponseReceived(sent, response)));
    while let Some((index, response)) = responses.next().await {
        if let Some(sent) = unanswered.get_mut(index).and_then(Option::take) {
            notify(sent, response);
        }
    }
    // The leader was unreachable or went down. These markers are retried, even if it has already written them.
    for sent in unanswered.into_iter().flatten() {
        notify(sent, Err(ErrorCode::NetworkException));
    }
}

async fn notify(
    broker: Arc<BrokerContext>,
    mut report: WriteTxnMarkersProgressReport,
    missed: Vec<MissedMarkerRecord>,
    event_sender: MarkerEventSender,
) {
    if !missed::store(&broker.controller, missed).await {
        // The coordinator then issues the command again, which reaches the restored topic's leaders.
        report.markers = WriteTxnMarkersResult::Fenced;
    }
    let request = TransactionRequest::Report(report.clone());
    let response = broker
        .transactions
        .ask(report.transactional_id.as_str(), request)
        .await;
    drop(event_sender.send(MarkerWriterEvent::Reported(report, response.map(drop))));
}
