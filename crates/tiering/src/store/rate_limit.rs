//! Waits when the store asks for fewer requests.
//!
//! The library retries for under a second, because callers must learn of an outage soon. A rate limit is no outage, and may allow
//! only one write per second to an object. Waiting below the library covers every request, including the parts of an upload.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse, HttpService};
use parking_lot::Mutex;
use protocol::Backoff;
use tokio::time::{Instant, sleep};

/// How long one request waits in all. It extends the operation's timeout.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// The first and the longest pause, each of which is lengthened by a random part.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(3));

/// Whether a response's text has the code with which S3 or Azure report a rate limit under the status 503.
pub(super) fn has_rate_limit_code(text: &str) -> bool {
    text.contains("SlowDown") || text.contains("ServerBusy")
}

/// Creates HTTP clients that wait for rate limits. Clones share the time at which the last one was met.
#[derive(Clone, Debug, Default)]
pub(super) struct RateLimitWaiter(Arc<Mutex<Option<Instant>>>);

impl RateLimitWaiter {
    pub(super) fn was_limited_since(&self, time: Instant) -> bool {
        *self.0.lock() >= Some(time)
    }

    /// Adds the full wait to a request's deadline, if the store has limited the rate since the request last advanced.
    pub(super) fn extend(&self, deadline: Instant, last_advance: Instant) -> Instant {
        if self.was_limited_since(last_advance) {
            deadline + MAX_WAIT
        } else {
            deadline
        }
    }

    /// Makes `client` wait for rate limits.
    pub(super) fn wrap(&self, client: HttpClient) -> HttpClient {
        HttpClient::new(WaitingClient {
            client,
            waiter: self.clone(),
        })
    }
}

#[derive(Debug)]
struct WaitingClient {
    client: HttpClient,
    waiter: RateLimitWaiter,
}

impl WaitingClient {
    async fn execute(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (deadline, mut pauses) = (Instant::now() + MAX_WAIT, PAUSES);
        loop {
            let response = self.client.execute(request.clone()).await?;
            let status = response.status().as_u16();
            if !matches!(status, 429 | 503) {
                return Ok(response);
            }
            let (head, body) = response.into_parts();
            let body = body.bytes().await?;
            let is_limited = status == 429 || has_rate_limit_code(&String::from_utf8_lossy(&body));
            let left = deadline.saturating_duration_since(Instant::now());
            if !is_limited || left.is_zero() {
                return Ok(HttpResponse::from_parts(head, body.into()));
            }
            *self.waiter.0.lock() = Some(Instant::now());
            let asked = head.headers.get("retry-after");
            let asked = asked.and_then(|seconds| seconds.to_str().ok()?.parse().ok());
            let jittered = pauses.advance().mul_f64(1.0 + rand::random::<f64>());
            sleep(jittered.max(Duration::from_secs(asked.unwrap_or(0))).min(left)).await;
        }
    }
}

impl HttpService for WaitingClient {
    fn call<'client, 'call>(
        &'client self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
    where
        'client: 'call,
        Self: 'call,
    {
        Box::pin(self.execute(request))
    }
}

#[cfg(test)]
mod tests {
    use object_store::client::HttpRequestBody;

    use super::*;

    /// A server that rejects every request before a time.
    #[derive(Debug)]
    struct Rejecting {
        until: Instant,
        status: u16,
        body: &'static str,
    }

    impl HttpService for Rejecting {
        fn call<'server, 'call>(
            &'server self,
            _: HttpRequest,
        ) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
        where
            'server: 'call,
            Self: 'call,
        {
            let mut response = HttpResponse::new(self.body.to_owned().into());
            if Instant::now() < self.until {
                *response.status_mut() = self.status.try_into().unwrap();
            }
            Box::pin(std::future::ready(Ok(response)))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rate_limit_is_waited_for_and_an_outage_is_not() {
        for (status, body, seconds, expected, waited) in [
            (429, "", 10, 200, 10..17),
            (503, "<Code>SlowDown</Code>", 10, 200, 10..17),
            (503, "<Code>ServiceUnavailable</Code>", 10, 503, 0..1),
            (429, "", 1000, 429, 30..31),
        ] {
            let started = Instant::now();
            let until = started + Duration::from_secs(seconds);
            let client = WaitingClient {
                client: HttpClient::new(Rejecting { until, status, body }),
                waiter: RateLimitWaiter::default(),
            };
            let response = client
                .execute(HttpRequest::new(HttpRequestBody::empty()))
                .await
                .unwrap();
            assert_eq!(response.status().as_u16(), expected);
            assert_eq!(response.into_body().bytes().await.unwrap(), body);
            assert!(waited.contains(&started.elapsed().as_secs()), "{status} {body}");
            let extension = client.waiter.extend(started, started) - started;
            assert_eq!(extension.as_secs(), if waited.start > 0 { 30 } else { 0 });
        }
    }
}
