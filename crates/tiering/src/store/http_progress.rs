//! Sends the library's HTTP requests, and reports the bytes of both directions as their [`Progress`].

use std::time::Duration;

use bytes::Bytes;
use futures::{TryStreamExt, stream};
use http_body_util::BodyExt;
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody, HttpService,
};
use tokio::time::Instant;

use super::progress::Progress;
use super::window::SMALL_BYTES;

/// A body is passed to the connection in pieces of this size. It asks for the next one when its buffers have room.
const PIECE_BYTES: usize = 64 << 10;
/// Empty buffers accept megabytes at once, even if the server hangs. Only later pieces show that earlier ones were carried.
const BUFFERING_TIME: Duration = Duration::from_secs(1);

/// Sends a request. The client must have no timeout for a whole request.
pub(super) async fn send(client: reqwest::Client, request: HttpRequest) -> Result<HttpResponse, HttpError> {
    let progress = Progress::current();
    let response = if request.method() == "PUT" && request.body().content_length() as u64 > SMALL_BYTES {
        upload(client, request, progress.clone()).await?
    } else {
        client.call(request).await?
    };
    // These requests are repeated, which must not put off their timeout.
    if response.status().is_server_error() || response.status() == 429 {
        return Ok(response);
    }
    progress.advance();
    Ok(response.map(|body| {
        HttpResponseBody::new(body.map_frame(move |frame| {
            progress.advance();
            frame
        }))
    }))
}

async fn upload(
    client: reqwest::Client,
    request: HttpRequest,
    progress: Progress,
) -> Result<HttpResponse, HttpError> {
    let (mut head, body) = request.into_parts();
    head.headers
        .insert("content-length", body.content_length().into());
    let request = client.request(head.method, head.uri.to_string());
    let request = request.headers(head.headers).body(in_pieces(body, progress));
    let response = http::Response::from(request.send().await.map_err(retriable)?);
    Ok(response.map(|body| HttpResponseBody::new(body.map_err(retriable))))
}

fn in_pieces(body: HttpRequestBody, progress: Progress) -> reqwest::Body {
    let pieces = |mut bytes: Bytes| {
        stream::iter(std::iter::from_fn(move || {
            (!bytes.is_empty()).then(|| Ok::<_, HttpError>(bytes.split_to(bytes.len().min(PIECE_BYTES))))
        }))
    };
    let mut first_piece = None;
    let stream = body.into_data_stream().map_ok(pieces).try_flatten();
    reqwest::Body::wrap_stream(stream.inspect_ok(move |_| {
        if first_piece.get_or_insert_with(Instant::now).elapsed() >= BUFFERING_TIME {
            progress.advance();
        }
    }))
}

/// Every write is safe to repeat, because none is conditional. The URL may hold a signature.
fn retriable(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Request, error.without_url())
}

#[cfg(test)]
mod tests {
    use object_store::PutPayload;
    use tokio::time::sleep;

    use super::*;
    use crate::store::progress::run_while_advancing;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Uploads 100 pieces to a connection that buffers 20 at once, and then carries `carried` at one in ten seconds.
    /// Returns whether that succeeded, and when.
    async fn upload_slowly(carried: usize) -> (bool, u64) {
        let (began, sent) = (Instant::now(), Bytes::from(vec![7; 100 * PIECE_BYTES]));
        let request = async {
            let mut body = in_pieces(PutPayload::from(sent.clone()).into(), Progress::current());
            let mut received = Vec::new();
            while let Some(frame) = body.frame().await {
                received.extend_from_slice(frame?.data_ref().unwrap());
                match received.len() / PIECE_BYTES {
                    ..20 => sleep(Duration::from_millis(1)).await,
                    pieces if pieces < 20 + carried => sleep(Duration::from_secs(10)).await,
                    _ => std::future::pending().await,
                }
            }
            assert!(received == sent);
            Ok::<(), reqwest::Error>(())
        };
        let result = run_while_advancing(None, |last| last + TIMEOUT, request).await;
        (matches!(result, Ok(Ok(()))), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_lasts_as_long_as_the_connection_takes_its_bytes() {
        assert_eq!(upload_slowly(100).await, (true, 810));
        assert_eq!(upload_slowly(30).await, (false, 360));
        assert_eq!(upload_slowly(0).await, (false, 60));
    }
}
