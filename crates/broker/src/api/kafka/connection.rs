//! A client connection: one task that reads frames, starts requests and writes responses in order.
//!
//! As in Kafka, requests are handled one at a time. The exception is consecutive Produce requests, which queue their
//! appends in order and wait for their acknowledgements concurrently.

use std::{collections::VecDeque, future::poll_fn, net::SocketAddr, sync::Arc, time::Duration};

use futures::{
    StreamExt,
    future::{BoxFuture, OptionFuture},
};
use kafka_protocol::{messages::ApiKey, protocol::StrBytes};
use parking_lot::Mutex;
use security::Principal;
use storage::Transfer;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use super::dispatch::{Checked, Classified, Pending, Refused};
use super::frame::FrameError;
use super::frames::{Frame, Frames};
use super::handlers::api_versions;
use super::login::{NotLoggedIn, SaslAuthenticator};
use super::rejected_batches::RefusedBatches;
use super::response_writer::ResponseWriter;
use super::throttle::ThrottledRequest;
use super::{Answer, Request, dispatch, throttle};
use crate::api::auth::{StaleGuard, StaleMetadata, Verifier};
use crate::clients::caller::{Caller, ClientConnection, Identity, QuotaViolationPolicy};
use crate::clients::memory::Held;
use crate::clients::quotas::{ClientQuotas, Used};
use crate::context::BrokerContext;
use crate::metric_names;
use crate::service::Service;
use server::listener::SniffedStream;
use server::log_limiter::LogRateLimiter;

/// The maximum number of Produce requests per connection that wait for acknowledgements concurrently.
const PIPELINE: usize = 64;

/// The byte limit for pipelined Produce requests. A connection holds at most this much memory plus two requests of the
/// maximum size.
const PIPELINE_BYTES: usize = 32 << 20;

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
    pub(crate) verifier: Option<Arc<Verifier>>,
    /// Rate-limits warnings about closed connections.
    pub(crate) complaints: LogRateLimiter,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("answer could not be written: {0}")]
    Write(std::io::Error),
    #[error("the client does not read its answers")]
    Unread,
    #[error("idle, or not done with an answer, for connections.max.idle.ms")]
    Idle,
    #[error("the handler said so")]
    Handler,
    #[error(transparent)]
    Login(#[from] NotLoggedIn),
    #[error("the client did not log in again in time")]
    Expired,
    #[error(transparent)]
    Stale(#[from] StaleMetadata),
}

impl From<std::io::Error> for Ended {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::TimedOut => Self::Unread,
            _ => Self::Write(error),
        }
    }
}

/// Serves a connection until the client disconnects, violates the protocol or idles, or `stop` is cancelled. Requests
/// already read get their responses before it stops.
pub(crate) async fn serve(
    stream: SniffedStream,
    broker: Arc<BrokerContext>,
    info: ConnectionInfo,
    stop: CancellationToken,
) {
    let (peer, complaints) = (info.peer, info.complaints.clone());
    match run(stream, broker, info, stop).await {
        Ok(()) => tracing::debug!(%peer, "connection closed by client"),
        Err(Ended::Login(error @ (NotLoggedIn::Left | NotLoggedIn::Broke(_)))) => {
            tracing::debug!(%peer, %error, "connection closed");
        }
        Err(Ended::Frame(FrameError::Io(error)) | Ended::Write(error)) => {
            tracing::debug!(%peer, %error, "connection broke");
        }
        Err(Ended::Idle) => tracing::debug!(%peer, "idle connection closed"),
        Err(error) => match complaints.may_log() {
            Some(turn) => tracing::warn!(%peer, %error, "connection closed{turn}"),
            None => tracing::debug!(%peer, %error, "connection closed"),
        },
    }
}

async fn run(
    stream: SniffedStream,
    broker: Arc<BrokerContext>,
    info: ConnectionInfo,
    stop: CancellationToken,
) -> Result<(), Ended> {
    let idle = broker.config.connections.idle;
    let stale = StaleGuard::new(&broker, info.verifier.as_deref());
    stale.check_login()?;
    let mut principal = info.principal;
    let mut client = Arc::new(ClientConnection {
        listener: Arc::clone(&info.listener),
        address: info.peer,
        identity: Identity::Client(principal.clone()),
    });
    let transfer = stream
        .plain_socket()
        .map_or(Transfer::Copy, |_| Transfer::ZeroCopy);
    let bulk = broker.replicas.bulk_queue();
    let writer = ResponseWriter::new(&broker.memory, bulk);
    let largest = broker.config.socket_request_max_bytes;
    let mut frames = Frames::new(stream, largest, broker.memory.clone(), bulk.clone());
    let mut entrance = info
        .verifier
        .map(|verifier| SaslAuthenticator::new(verifier, info.peer.ip(), largest, idle));
    if let Some(entrance) = &mut entrance {
        let nobody = Arc::clone(&client);
        let versions = |checked| answer(&broker, &nobody, checked);
        let login = entrance.log_in(None, &mut frames, versions);
        let Some(logged_in) = stop.run_until_cancelled(login).await.transpose()? else {
            return Ok(());
        };
        principal = logged_in;
        Arc::make_mut(&mut client).identity = Identity::Client(principal.clone());
    }
    let refused_batches = Arc::default();
    // Only the oldest request is polled. Later appends proceed independently, and responses stay in order.
    let mut in_flight: VecDeque<InFlight> = VecDeque::new();
    let mut bytes_in_flight = 0;
    let mut only_produce = true;
    // At most one request is starting at a time, so appends follow arrival order. Nothing is read meanwhile, so a
    // received batch is appended even if the client has disconnected.
    let mut starting: Option<Start> = None;
    let mut held: Option<Classified> = None;
    let mut memory = Held::default();
    let mut deadline = Instant::now() + idle;
    // A client over its quota gets the response immediately, and its connection is then muted (KIP-219).
    let mut muted_until: Option<Instant> = None;

    loop {
        let may_start = |next: &mut Classified| match next {
            Classified::UnknownApiVersions { .. } => true,
            Classified::Request(next) => {
                in_flight.is_empty()
                    || (only_produce
                        && next.api.key == ApiKey::Produce
                        && in_flight.len() < PIPELINE
                        && bytes_in_flight + next.body.len() <= PIPELINE_BYTES)
            }
        };
        if let Some(next) = held.take_if(may_start) {
            stale.check(&principal)?;
            let again = entrance.as_mut();
            let again = again.and_then(|entrance| entrance.begins_again(&next).then_some(entrance));
            match (next, again) {
                (Classified::Request(checked), Some(entrance)) => {
                    let versions = |checked| answer(&broker, &client, checked);
                    let login = entrance.log_in(Some(checked), &mut frames, versions);
                    if stop.run_until_cancelled(login).await.transpose()?.is_none() {
                        return Ok(());
                    }
                    deadline = Instant::now() + idle;
                }
                (Classified::Request(checked), None) => {
                    only_produce = checked.api.key == ApiKey::Produce;
                    let memory = std::mem::take(&mut memory);
                    let refused = Arc::clone(&refused_batches);
                    starting = Some(start(&broker, &client, checked, memory, transfer, refused)?);
                }
                (Classified::UnknownApiVersions { correlation_id }, _) => {
                    let answer = api_versions::unsupported(correlation_id).map_err(Refused::from)?;
                    in_flight.push_back(Box::pin(std::future::ready((0, Ok(Some(answer).into())))));
                }
            }
        }
        let answered = in_flight.is_empty();
        tokio::select! {
            biased;
            Some((bytes, served)) = OptionFuture::from(in_flight.front_mut()) => {
                in_flight.pop_front();
                bytes_in_flight -= bytes;
                let Served { answer, wait } = served?;
                if !only_produce {
                    // A long poll may have begun before the metadata became stale.
                    stale.check(&principal)?;
                }
                if !wait.is_zero() {
                    muted_until = muted_until.max(Some(Instant::now() + wait));
                }
                if let Some(answer) = answer {
                    let close = answer.close;
                    let writing = writer.write(frames.stream(), answer);
                    timeout_at(Instant::now() + idle, writing).await.map_err(|_| Ended::Idle)??;
                    if close {
                        return Err(Ended::Handler);
                    }
                }
                deadline = Instant::now() + idle;
            }
            Some(started) = OptionFuture::from(starting.as_mut()) => {
                starting = None;
                let (bytes, pending) = started?;
                bytes_in_flight += bytes;
                in_flight.push_back(pending);
            }
            () = stop.cancelled(), if held.is_none() && starting.is_none() && answered => {
                return Ok(());
            }
            () = sleep_until(muted_until.unwrap_or(deadline)), if muted_until.is_some() => {
                muted_until = None;
                deadline = Instant::now() + idle;
            }
            frame = timeout_at(deadline, frames.next()),
                if held.is_none() && starting.is_none() && muted_until.is_none() =>
            {
                let frame = match frame {
                    Err(_) if answered => return Err(Ended::Idle),
                    // A connection with a request in flight, such as a long poll, is not idle.
                    Err(_) => {
                        deadline = Instant::now() + idle;
                        continue;
                    }
                    Ok(None) => return Ok(()),
                    Ok(Some(frame)) => frame?,
                };
                let Frame { bytes: frame, held: needs } = frame;
                memory = needs;
                deadline = Instant::now() + idle;
                metrics::counter!(metric_names::BYTES_IN).increment(frame.len() as u64 + 4);
                let next = dispatch::classify(&frame)?;
                if !next.is(ApiKey::SaslHandshake) && entrance.as_ref().is_some_and(SaslAuthenticator::is_expired) {
                    return Err(Ended::Expired);
                }
                held = Some(next);
            }
        }
    }
}

/// A pending response, with the size of its request.
type InFlight = BoxFuture<'static, (usize, Result<Served, Refused>)>;

/// The outcome of a request.
struct Served {
    answer: Option<Answer>,
    /// The throttle time for exceeding a quota.
    wait: Duration,
}

impl From<Option<Answer>> for Served {
    fn from(answer: Option<Answer>) -> Self {
        let wait = Duration::ZERO;
        Self { answer, wait }
    }
}

/// A request in its ordered first phase. It resolves to the request's size and its pending response.
type Start = BoxFuture<'static, Result<(usize, InFlight), Refused>>;

/// Starts a request, which holds `memory` until its response is ready. The returned future records request metrics.
fn start(
    broker: &Arc<BrokerContext>,
    client: &Arc<ClientConnection>,
    checked: Checked,
    memory: Held,
    transfer: Transfer,
    refused_batches: Arc<Mutex<RefusedBatches>>,
) -> Result<Start, Refused> {
    let Checked {
        api,
        version,
        correlation_id,
        client_id,
        body,
    } = checked;
    let caller = Caller {
        connection: Arc::clone(client),
        client_id: StrBytes::from_string(client_id.unwrap_or_default()),
        hasty: hasty(api.key, version),
    };
    let request = Request {
        service: Service::new(Arc::clone(broker), caller.clone()),
        key: api.key,
        transfer,
        refused_batches,
        version,
        correlation_id,
    };
    let answered = ThrottledRequest {
        api: api.key,
        version,
        correlation_id,
    };
    let broker = Arc::clone(broker);
    let (bytes, began) = (body.len(), std::time::Instant::now());
    let starting = dispatch::begin(api, request, body)?;
    Ok(Box::pin(async move {
        let pending = starting.await?;
        let measured: InFlight = Box::pin(async move {
            let served = if broker.quotas.are_set() {
                within_quotas(&broker.quotas, &caller, answered, bytes, pending).await
            } else {
                pending.await.map(Served::from)
            };
            let api = api.name();
            metrics::counter!(metric_names::REQUESTS, "request" => api).increment(1);
            metrics::histogram!(metric_names::REQUEST_SECONDS, "request" => api)
                .record(began.elapsed().as_secs_f64());
            drop(memory);
            (bytes, served)
        });
        Ok((bytes, measured))
    }))
}

/// Only request versions that support `THROTTLING_QUOTA_EXCEEDED` are rejected with it (KIP-599).
fn hasty(api: ApiKey, version: i16) -> QuotaViolationPolicy {
    match (api, version) {
        (ApiKey::CreateTopics, ..6) | (ApiKey::DeleteTopics, ..5) | (ApiKey::CreatePartitions, ..3) => {
            QuotaViolationPolicy::Delayed
        }
        _ => QuotaViolationPolicy::Refused,
    }
}

/// Awaits the response and charges the request to the client's quotas.
async fn within_quotas(
    quotas: &ClientQuotas,
    caller: &Caller,
    answered: ThrottledRequest,
    request_bytes: usize,
    mut pending: Pending,
) -> Result<Served, Refused> {
    let mut busy = Duration::ZERO;
    let change_debt = quotas.change_debt(caller, answered.api);
    let answer = poll_fn(|context| {
        let began = std::time::Instant::now();
        let polled = pending.as_mut().poll(context);
        busy += began.elapsed();
        polled
    })
    .await?;
    let given = quotas.settle(
        caller,
        Used {
            api: answered.api,
            request_bytes,
            answer_bytes: answer.as_ref().map(Answer::size),
            busy,
            change_debt,
        },
    );
    let answer = answer.map(|answer| throttle::tell(answered, answer, given));
    Ok(Served {
        answer: answer.transpose()?,
        wait: given.wait(),
    })
}

/// Handles a request while no other is in flight.
async fn answer(
    broker: &Arc<BrokerContext>,
    client: &Arc<ClientConnection>,
    checked: Checked,
) -> Result<Option<Answer>, Refused> {
    let (memory, refused) = (Held::default(), Arc::default());
    let (_, pending) = start(broker, client, checked, memory, Transfer::Copy, refused)?.await?;
    Ok(pending.await.1?.answer)
}
