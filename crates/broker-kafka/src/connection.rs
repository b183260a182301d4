//! A client connection: one task that reads frames, starts requests and writes responses in order.
//!
//! As in Kafka, requests are handled one at a time. The exception is consecutive Produce requests, which queue their
//! appends in order and wait for their acknowledgements concurrently.
//!
//! A request that has arrived in full is carried out even if the client has closed the connection, unless it is a long
//! poll. The connection counts against the listener's limits until then.

use std::io::ErrorKind;
use std::sync::LazyLock;
use std::{collections::VecDeque, net::SocketAddr, pin::pin, sync::Arc};

use futures::{FutureExt, StreamExt, future::OptionFuture};
use protocol::ApiKey;
use protocol::log_limiter::LogRateLimiter;
use security::Principal;
use storage::TransferMode;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use super::dispatch::{FatalRequestError, RequestOrUnsupportedApiVersions, ValidatedRequestFrame};
use super::frame::FrameError;
use super::frames::{FrameReader, RequestFrame};
use super::handlers::api_versions;
use super::in_flight::{InFlightRequest, RequestOutcome, RequestStarter};
use super::login::{SaslAuthenticator, SaslLoginError};
use super::response_writer::ResponseWriter;
use super::turn_away::{Intent, TurnAwayGate, close_after_responses};
use super::{EncodedResponse, dispatch};
use broker::clients::caller::{CallerIdentity, ClientConnection};
use broker::clients::connections::ListedConnection;
use broker::clients::memory::MemoryReservation;
use broker::metric_names;
use broker::serving_node::ServingNode;
use broker_api::auth::{CredentialVerifier, Revocation, StaleMetadataError, StaleMetadataGuard};
use server::listener::{FINISH_TIMEOUT, SniffedStream};

/// The maximum number of Produce requests per connection that wait for acknowledgements concurrently, unless they are large.
const PIPELINE: usize = 64;

/// Requests of this size are limited only by their bytes. Some clients send one for each partition, and a disk with slow
/// syncs needs many of them at once.
const LARGE_REQUEST_BYTES: usize = 32 << 10;

/// The byte limit for pipelined Produce requests. A connection holds at most this much memory plus two requests of the
/// maximum size.
const PIPELINE_BYTES: usize = 32 << 20;

static BYTES_IN: LazyLock<metrics::Counter> = LazyLock::new(|| metrics::counter!(metric_names::BYTES_IN));

/// A connection's listener and client details.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionInfo {
    /// The listener's name.
    pub(crate) listener: Arc<str>,
    /// The client's address.
    pub(crate) peer: SocketAddr,
    /// The principal of the client certificate, or `User:ANONYMOUS` without one.
    pub(crate) principal: Principal,
    /// Verifies credentials, if the listener requires SASL.
    pub(crate) verifier: Option<Arc<CredentialVerifier>>,
    /// Rate-limits warnings about closed connections.
    pub(crate) log_limiter: LogRateLimiter,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum DisconnectReason {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Refused(#[from] FatalRequestError),
    #[error("failed to write the response: {0}")]
    Write(std::io::Error),
    #[error("the client is not reading its responses")]
    Unread,
    #[error("the connection was idle, or a response was unfinished, for longer than connections.max.idle.ms")]
    Idle,
    #[error(
        "its last requests were given up, because they were still unfinished {FINISH_TIMEOUT:?} after it ended"
    )]
    Unfinished,
    #[error("the request handler closed the connection")]
    Handler,
    #[error(transparent)]
    Login(#[from] SaslLoginError),
    #[error("the client did not re-authenticate before its session expired")]
    Expired,
    #[error("the login of {0:?} has ended: {1}")]
    Revoked(Principal, Revocation),
    #[error(transparent)]
    Stale(#[from] StaleMetadataError),
}

impl From<std::io::Error> for DisconnectReason {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            ErrorKind::TimedOut => Self::Unread,
            _ => Self::Write(error),
        }
    }
}

/// Serves a connection until the client disconnects, violates the protocol or idles, or `stop` is cancelled. Requests
/// already read get their responses before it stops.
pub(crate) async fn serve(
    stream: SniffedStream,
    node: ServingNode,
    info: ConnectionInfo,
    stop: CancellationToken,
) {
    let (peer, log_limiter) = (info.peer, info.log_limiter.clone());
    match run(stream, node, info, stop).await {
        Ok(()) => tracing::debug!(%peer, "connection closed by client"),
        Err(DisconnectReason::Login(
            error @ (SaslLoginError::Disconnected | SaslLoginError::ConnectionFailed(_)),
        )) => {
            tracing::debug!(%peer, %error, "connection closed");
        }
        Err(DisconnectReason::Frame(FrameError::Io(error)) | DisconnectReason::Write(error)) => {
            tracing::debug!(%peer, %error, "connection broke");
        }
        Err(DisconnectReason::Idle) => tracing::debug!(%peer, "idle connection closed"),
        Err(error) => match log_limiter.may_log() {
            Some(turn) => tracing::warn!(%peer, %error, "connection closed{turn}"),
            None => tracing::debug!(%peer, %error, "connection closed"),
        },
    }
}

async fn run(
    stream: SniffedStream,
    node: ServingNode,
    info: ConnectionInfo,
    stop: CancellationToken,
) -> Result<(), DisconnectReason> {
    let idle = node.idle_timeout();
    // An operator can stop this connection alone.
    let stop = stop.child_token();
    let stale = StaleMetadataGuard::new(&node, info.verifier.as_deref());
    node.confirm_metadata().await;
    stale.check_login()?;
    let mut principal = info.principal;
    let mut client = Arc::new(ClientConnection {
        listener: Arc::clone(&info.listener),
        address: info.peer,
        identity: CallerIdentity::Client(principal.clone()),
        mechanism: security::LoginMechanism::of_connection(&principal),
        group_source: security::GroupSource::default(),
        software: Arc::default(),
    });
    let transfer = stream
        .plain_socket()
        .map_or(TransferMode::Copy, |_| TransferMode::ZeroCopy);
    let bulk = &node.bulk_queue();
    let writer = ResponseWriter::new(node.memory(), bulk);
    let largest = node.max_request_bytes();
    let mut frames = FrameReader::new(stream, largest, node.memory().clone(), bulk.clone());
    let mut gate = TurnAwayGate::of(&node);
    let mut authenticator = info
        .verifier
        .map(|verifier| SaslAuthenticator::new(verifier, info.peer.ip(), largest, idle));
    if let Some(authenticator) = &mut authenticator {
        let nobody = Arc::clone(&client);
        principal = loop {
            let versions = |checked| response(&node, &nobody, checked);
            // A login that has begun may finish, because clients would report its interruption as a failed authentication.
            let admits = |frame: &[u8]| !(gate.note_frame(frame) && gate.is_closed());
            let login = authenticator.log_in(None, &mut frames, versions, admits);
            match stop.run_until_cancelled(login).await {
                None => return Ok(()),
                Some(Err(SaslLoginError::TurnedAway)) => {}
                Some(logged_in) => break logged_in?,
            }
            let passing = Box::pin(gate.pass(&node, &nobody, "", Intent::Introduction));
            if stop.run_until_cancelled(passing).await != Some(true) {
                stop.run_until_cancelled(Box::pin(gate.close(frames.stream(), false)))
                    .await;
                return Ok(());
            }
        };
        authenticator.identify(Arc::make_mut(&mut client));
    }
    let mut starter = RequestStarter::new(transfer);
    // Only the oldest request is polled. Later appends proceed independently, and responses stay in order.
    let mut in_flight: VecDeque<InFlightRequest> = VecDeque::new();
    let mut bytes_in_flight = 0;
    let mut only_produce = true;
    let mut is_fetch = false;
    let mut has_responses = false;
    let mut listed: Option<ListedConnection> = None;
    // At most one request is starting at a time, so appends follow arrival order. Nothing is read meanwhile, so a
    // received batch is appended even if the client has disconnected.
    let mut starting = pin!(None);
    let mut held: Option<RequestOrUnsupportedApiVersions> = None;
    let mut memory = MemoryReservation::default();
    let mut deadline = Instant::now() + idle;
    // A client over its quota gets the response immediately, and its connection is then muted (KIP-219).
    let mut muted_until: Option<Instant> = None;
    // These stay registered between requests. The timer may fire before `deadline`, which only moves later.
    let (mut idle_timer, mut stopped) = (pin!(sleep_until(deadline)), pin!(stop.cancelled()));
    let mut gate_changed = pin!(gate.changed());
    let mut revocation = authenticator.as_ref().map(SaslAuthenticator::revocation);
    let mut is_long_poll = false;
    // The Fetch request that is in flight.
    let mut open_fetch = None;
    // Why no further request can be read. The connection ends with this result once the requests in flight are done.
    let mut end_of_requests = None;
    // Whether a write has shown that the client is gone. The socket may still hold requests that it sent before.
    let mut is_client_gone = false;
    let mut finish_by: Option<Instant> = None;

    loop {
        // A producer that always has requests in flight would never reach the branch for `stop`.
        if listed.as_ref().is_some_and(ListedConnection::is_disconnected)
            && starting.is_none()
            && end_of_requests.is_none()
        {
            (held, end_of_requests) = (None, Some(Ok(())));
            finish_by.get_or_insert_with(|| Instant::now() + FINISH_TIMEOUT);
        }
        if let Some(result) = end_of_requests.take_if(|_| in_flight.is_empty()) {
            if listed.take().is_some_and(|listed| listed.is_disconnected()) {
                drop(memory);
                Box::pin(close_after_responses(frames.stream())).await;
            }
            return result;
        }
        // The requests that have begun are answered first.
        let is_turned_away = starting.is_none() && gate.is_closed();
        if is_turned_away {
            gate.note_moving(&node, &client);
        }
        // A JoinGroup would wait for members that have left.
        let drops_poll = is_turned_away && is_long_poll && gate.is_leaving() && !in_flight.is_empty();
        // A Fetch is refused instead. KafkaJS and kafka-python can fail if all their connections close at once.
        if drops_poll
            && held.is_none()
            && let Some(fetch) = open_fetch.take()
        {
            in_flight.clear();
            (held, bytes_in_flight) = (Some(RequestOrUnsupportedApiVersions::Request(fetch)), 0);
            continue;
        }
        if drops_poll || (is_turned_away && in_flight.is_empty()) {
            let (mut intent, bytes) = match &held {
                None => (Intent::Idle, 0),
                Some(RequestOrUnsupportedApiVersions::Request(next)) => {
                    (Intent::of(next.api.key), next.body.len())
                }
                Some(RequestOrUnsupportedApiVersions::UnknownApiVersions { .. }) => (Intent::Introduction, 0),
            };
            // A large request is not kept while it waits, because the link that must catch up needs client memory too.
            if bytes >= LARGE_REQUEST_BYTES && intent.is_work() && !gate.is_leaving() {
                (intent, held, memory) = (Intent::Work, None, MemoryReservation::default());
            }
            let may_go_on = !drops_poll && {
                let passing = Box::pin(gate.pass(&node, &client, principal.as_str(), intent));
                stop.run_until_cancelled(passing).await == Some(true)
            };
            if !may_go_on {
                drop((in_flight, held, memory));
                let close = Box::pin(gate.close(frames.stream(), has_responses));
                stop.run_until_cancelled(close).await;
                return Ok(());
            }
        }
        let may_start = |next: &mut RequestOrUnsupportedApiVersions| match next {
            _ if is_turned_away && !in_flight.is_empty() => false,
            RequestOrUnsupportedApiVersions::UnknownApiVersions { .. } => true,
            RequestOrUnsupportedApiVersions::Request(next) => {
                in_flight.is_empty()
                    || (only_produce
                        && next.api.key == ApiKey::Produce
                        && (in_flight.len() < PIPELINE || next.body.len() >= LARGE_REQUEST_BYTES)
                        && bytes_in_flight + next.body.len() <= PIPELINE_BYTES)
            }
        };
        if let Some(next) = held.take_if(may_start) {
            node.confirm_metadata().await;
            stale.check(&principal)?;
            let again = authenticator.as_mut();
            let again = again.and_then(|authenticator| {
                authenticator
                    .starts_reauthentication(&next)
                    .then_some(authenticator)
            });
            match (next, again) {
                (RequestOrUnsupportedApiVersions::Request(checked), Some(authenticator)) => {
                    let versions = |checked| response(&node, &client, checked);
                    let login = authenticator.log_in(Some(checked), &mut frames, versions, |_| true);
                    if stop.run_until_cancelled(login).await.transpose()?.is_none() {
                        return Ok(());
                    }
                    authenticator.identify(Arc::make_mut(&mut client));
                    revocation = Some(authenticator.revocation());
                    deadline = Instant::now() + idle;
                }
                (RequestOrUnsupportedApiVersions::Request(checked), None) => {
                    only_produce = checked.api.key == ApiKey::Produce;
                    is_fetch = matches!(checked.api.key, ApiKey::Fetch | ApiKey::ShareFetch);
                    is_long_poll = !gate.is_leaving()
                        && (is_fetch || matches!(checked.api.key, ApiKey::JoinGroup | ApiKey::SyncGroup));
                    open_fetch = (checked.api.key == ApiKey::Fetch).then(|| checked.clone());
                    has_responses |= checked.api.key != ApiKey::ApiVersions;
                    // A mirror link's own client id follows the one with which it introduces itself.
                    if let (None, ServingNode::Broker(broker)) = (&listed, &node)
                        && (has_responses || !gate.is_mirror_link())
                    {
                        let added = broker.connections.add(&client, &checked.client_id, stop.clone());
                        starter.count_topics_in(added.topics());
                        listed = Some(added);
                    }
                    gate.note_start(checked.api.key);
                    starter.set_mirror_link(gate.is_mirror_link());
                    starter.set_redirected(gate.is_leaving());
                    starter.set_pipelined(!in_flight.is_empty());
                    let memory = std::mem::take(&mut memory);
                    starting.set(Some(starter.start(&node, &client, checked, memory)?));
                }
                (RequestOrUnsupportedApiVersions::UnknownApiVersions { correlation_id }, _) => {
                    let response =
                        api_versions::unsupported(correlation_id).map_err(FatalRequestError::from)?;
                    in_flight.push_back(InFlightRequest::ready(response));
                }
            }
        }
        let responded = in_flight.is_empty();
        let is_between_requests = held.is_none() && starting.is_none();
        let may_revoke = starting.is_none();
        let may_read = is_between_requests && muted_until.is_none() && end_of_requests.is_none();
        tokio::select! {
            biased;
            Some(served) = OptionFuture::from(in_flight.front_mut().map(InFlightRequest::outcome)) => {
                let (outcome, failure) = take_finished(served, &mut in_flight, &mut bytes_in_flight);
                let RequestOutcome { response, throttle_time } = outcome;
                open_fetch = None;
                if !only_produce && failure.is_none() {
                    // A long poll may have begun before the metadata became stale.
                    node.confirm_metadata().await;
                    stale.check(&principal)?;
                }
                if !throttle_time.is_zero() {
                    let until = Instant::now() + throttle_time;
                    muted_until = muted_until.max(Some(until));
                    if let Some(listed) = &listed {
                        listed.throttle(until, is_fetch);
                    }
                }
                if let Some(response) = response {
                    let close = response.close;
                    if !is_client_gone {
                        let writing = writer.write(frames.stream(), response);
                        match timeout_at(Instant::now() + idle, writing).await.map_err(|_| DisconnectReason::Idle)? {
                            Err(error) if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {
                                is_client_gone = true;
                                finish_by.get_or_insert_with(|| Instant::now() + FINISH_TIMEOUT);
                            }
                            written => written?,
                        }
                    }
                    if close {
                        return Err(DisconnectReason::Handler);
                    }
                }
                if let Some(failure) = failure {
                    return Err(failure.into());
                }
                deadline = Instant::now() + idle;
            }
            Some(started) = OptionFuture::from(starting.as_mut().as_pin_mut()) => {
                starting.set(None);
                let request = started?;
                frames.set_overloading(starter.take_has_waited());
                bytes_in_flight += request.bytes;
                in_flight.push_back(request);
            }
            // The first branch has polled the long poll, so a ShareFetch has applied its acknowledgements.
            () = std::future::ready(()), if finish_by.is_some() && is_long_poll && !responded => {
                in_flight.clear();
                bytes_in_flight = 0;
            }
            Some(()) = OptionFuture::from(finish_by.map(sleep_until)) => return Err(DisconnectReason::Unfinished),
            () = &mut stopped, if is_between_requests && responded => {
                return Ok(());
            }
            () = &mut gate_changed => {
                gate.is_closed();
                gate_changed.set(gate.changed());
            }
            // This precedes the next read. Appends that have begun get their responses, and a long poll is dropped.
            Some(why) = OptionFuture::from(revocation.as_mut()), if may_revoke => {
                (revocation, held) = (None, None);
                end_of_requests = Some(Err(DisconnectReason::Revoked(principal.clone(), why)));
                finish_by.get_or_insert_with(|| Instant::now() + FINISH_TIMEOUT);
            }
            Some(()) = OptionFuture::from(muted_until.map(sleep_until)) => {
                muted_until = None;
                deadline = Instant::now() + idle;
            }
            frame = frames.next(), if may_read => {
                match accept(frame, &mut gate, authenticator.as_ref()) {
                    Ok(Some((next, needs))) => {
                        (held, memory) = (Some(next), needs);
                        deadline = Instant::now() + idle;
                    }
                    ended => {
                        end_of_requests = Some(ended.map(drop));
                        finish_by.get_or_insert_with(|| Instant::now() + FINISH_TIMEOUT);
                    }
                }
            }
            () = &mut idle_timer, if may_read => {
                if deadline <= Instant::now() {
                    // A connection with a request in flight, such as a long poll, is not idle.
                    if responded {
                        return Err(DisconnectReason::Idle);
                    }
                    deadline = Instant::now() + idle;
                }
                idle_timer.as_mut().reset(deadline);
            }
        }
    }
}

/// Checks the result of reading a frame. Returns its request and the memory for it, or `None` at the end of the stream.
fn accept(
    frame: Option<Result<RequestFrame, FrameError>>,
    gate: &mut TurnAwayGate,
    authenticator: Option<&SaslAuthenticator>,
) -> Result<Option<(RequestOrUnsupportedApiVersions, MemoryReservation)>, DisconnectReason> {
    let Some(RequestFrame { bytes, held }) = frame.transpose()? else {
        return Ok(None);
    };
    BYTES_IN.increment(bytes.len() as u64 + 4);
    gate.note_frame(&bytes);
    let next = dispatch::classify(&bytes)?;
    if let RequestOrUnsupportedApiVersions::Request(request) = &next {
        gate.note_request(request);
    }
    if !next.is(ApiKey::SaslHandshake) && authenticator.is_some_and(SaslAuthenticator::is_expired) {
        return Err(DisconnectReason::Expired);
    }
    Ok(Some((next, held)))
}

/// Removes the oldest request, which ended with `first`, and the finished requests that follow it. One sync usually
/// completes several Produce requests, whose responses then need only one write. An error ends the connection after that write.
fn take_finished(
    first: Result<RequestOutcome, FatalRequestError>,
    in_flight: &mut VecDeque<InFlightRequest>,
    bytes_in_flight: &mut usize,
) -> (RequestOutcome, Option<FatalRequestError>) {
    let (mut all, mut next) = (RequestOutcome::default(), Some(first));
    while let Some(finished) = next {
        *bytes_in_flight -= in_flight.pop_front().map_or(0, |request| request.bytes);
        let outcome = match finished {
            Ok(outcome) => outcome,
            Err(error) => return (all, Some(error)),
        };
        all.throttle_time = all.throttle_time.max(outcome.throttle_time);
        match (&mut all.response, outcome.response) {
            (Some(earlier), Some(later)) => earlier.append(later),
            (earlier @ None, later) => *earlier = later,
            (Some(_), None) => {}
        }
        let closes = all.response.as_ref().is_some_and(|response| response.close);
        let following = in_flight.front_mut().filter(|_| !closes);
        next = following.and_then(|request| request.outcome().now_or_never());
    }
    (all, None)
}

/// Handles one request to completion, for use when no other request is in flight on the connection.
async fn response(
    node: &ServingNode,
    client: &Arc<ClientConnection>,
    checked: ValidatedRequestFrame,
) -> Result<Option<EncodedResponse>, FatalRequestError> {
    let mut starter = RequestStarter::new(TransferMode::Copy);
    let starting = starter.start(node, client, checked, MemoryReservation::default())?;
    Ok(starting.await?.outcome().await?.response)
}
