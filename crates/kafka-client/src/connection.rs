//! One connection to a broker: framing, TLS and version negotiation.

use std::{collections::BTreeMap, io, ops::RangeInclusive, time::Duration};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, RequestHeader};
use kafka_protocol::protocol::{Encodable, Request, StrBytes};
use protocol::ErrorCode;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::{net::TcpStream, time::Instant};
use transport::{ConnectFailure, HostPort, TlsFailure};

use super::{ClientError, ClientSettings, MalformedResponse, decode_response, schemas::ResponseSchema, wire};

/// The largest response that is accepted before the connection is set up.
const MAX_SETUP_RESPONSE_BYTES: usize = 1 << 20;
/// The part of a request that the connection must accept within one timeout.
const WRITE_STEP_BYTES: usize = 64 << 10;
/// The first bytes of a TLS alert, which a TLS port sends to a plaintext client.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// A connection with at most one request in flight. It must be dropped after an error or a cancelled call.
///
/// A call times out only when no byte moves, so a large request or response succeeds on any link.
pub(super) struct BrokerConnection {
    pub(super) address: HostPort,
    /// When the SASL session must be renewed (KIP-368), if it expires.
    pub(super) reauthenticate_at: Option<Instant>,
    stream: Box<dyn ByteStream>,
    client_id: StrBytes,
    broker_versions: BTreeMap<i16, RangeInclusive<i16>>,
    correlation_id: i32,
    max_response_bytes: usize,
    timeout: Duration,
}

/// The ApiVersions request with which the client introduces itself.
pub(super) fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(wire("ottla"))
        .with_client_software_version(wire(env!("CARGO_PKG_VERSION")))
}

/// Runs `call`, and reports a timeout against `address`.
pub(super) async fn with_timeout<T>(
    address: &HostPort,
    timeout: Duration,
    call: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    let result = tokio::time::timeout(timeout, call).await;
    result.map_err(|_| ClientError::Timeout {
        address: address.clone(),
        timeout,
    })?
}

/// Runs one read or write, and classifies its error. With TLS 1.3, a rejected client certificate shows only at the first read.
async fn transfer<T>(
    address: &HostPort,
    api: ApiKey,
    timeout: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> Result<T, ClientError> {
    let classify = |error: io::Error| {
        let address = address.clone();
        match ConnectFailure::from(error) {
            ConnectFailure::Tls(failure) => ClientError::Tls { address, failure },
            _ => ClientError::Disconnected { address, api },
        }
    };
    with_timeout(address, timeout, async { step.await.map_err(classify) }).await
}

fn schema_of<R: Request>() -> &'static ResponseSchema {
    ResponseSchema::find(R::KEY).expect("every request that the client sends has a response schema")
}

/// The API key of a request that the client sends.
pub(super) fn api_of<R: Request>() -> ApiKey {
    schema_of::<R>().api
}

impl BrokerConnection {
    /// Connects, negotiates versions and logs in. The caller applies the timeout.
    pub(super) async fn open(address: &HostPort, settings: &ClientSettings) -> Result<Self, ClientError> {
        let mut connection = Self {
            address: address.clone(),
            reauthenticate_at: None,
            stream: connect(address, settings).await?,
            client_id: wire(&settings.client_id),
            broker_versions: BTreeMap::new(),
            correlation_id: 0,
            max_response_bytes: MAX_SETUP_RESPONSE_BYTES,
            timeout: settings.request_timeout,
        };
        connection.negotiate_versions().await?;
        if let Some(login) = &settings.login {
            login.authenticate(&mut connection).await?;
        }
        connection.max_response_bytes = settings.max_response_bytes;
        Ok(connection)
    }

    async fn negotiate_versions(&mut self) -> Result<(), ClientError> {
        let api = ApiKey::ApiVersions;
        let version = *schema_of::<ApiVersionsRequest>().versions.end();
        let frame = self
            .exchange(&api_versions_request(), version, Duration::ZERO)
            .await?;
        // A broker that lacks this version responds in version 0 (KIP-511), whose error code is in the same place.
        if frame.get(4..6) == Some(&ErrorCode::UnsupportedVersion.code().to_be_bytes()[..]) {
            return Err(self.unsupported(api));
        }
        let response = decode_response::<ApiVersionsRequest>(frame, version, self.correlation_id)
            .map_err(|reason| self.malformed(api, reason))?;
        ClientError::check(api, response.error_code, None)?;
        let apis = response.api_keys.iter();
        self.broker_versions = apis
            .map(|api| (api.api_key, api.min_version..=api.max_version))
            .collect();
        Ok(())
    }

    /// The highest version of `R` up to `limit` that both sides support.
    pub(super) fn version<R: Request>(&self, limit: i16) -> Result<i16, ClientError> {
        let schema = schema_of::<R>();
        let theirs = self.broker_versions.get(&R::KEY);
        let mut ours = schema.versions.clone();
        ours.rfind(|version| *version <= limit && theirs.is_some_and(|theirs| theirs.contains(version)))
            .ok_or_else(|| self.unsupported(schema.api))
    }

    /// Sends a request in the highest common version up to `version_limit`, and reads its response.
    pub(super) async fn call<R: Request + Sync>(
        &mut self,
        request: &R,
        version_limit: i16,
    ) -> Result<R::Response, ClientError> {
        self.call_with_wait(request, version_limit, Duration::ZERO).await
    }

    /// Like [`Self::call`], for a request that the broker may hold for `max_wait` on purpose.
    pub(super) async fn call_with_wait<R: Request + Sync>(
        &mut self,
        request: &R,
        version_limit: i16,
        max_wait: Duration,
    ) -> Result<R::Response, ClientError> {
        let version = self.version::<R>(version_limit)?;
        let frame = self.exchange(request, version, max_wait).await?;
        decode_response::<R>(frame, version, self.correlation_id)
            .map_err(|reason| self.malformed(api_of::<R>(), reason))
    }

    async fn exchange<R: Request + Sync>(
        &mut self,
        request: &R,
        version: i16,
        max_wait: Duration,
    ) -> Result<Bytes, ClientError> {
        let api = api_of::<R>();
        self.correlation_id = self.correlation_id.wrapping_add(1) & i32::MAX;
        let frame = self.encode(request, version);
        let frame = frame.map_err(|error| ClientError::InvalidRequest {
            api,
            reason: error.to_string(),
        })?;
        let (address, timeout, stream) = (&self.address, self.timeout, &mut self.stream);
        for step in frame.chunks(WRITE_STEP_BYTES) {
            transfer(address, api, timeout, stream.write_all(step)).await?;
        }
        transfer(address, api, timeout, stream.flush()).await?;
        let (mut prefix, wait) = ([0; 4], timeout.saturating_add(max_wait));
        transfer(address, api, wait, stream.read_exact(&mut prefix)).await?;
        if prefix.starts_with(&TLS_ALERT) {
            return Err(ClientError::Tls {
                address: self.address.clone(),
                failure: TlsFailure::Other("the port requires TLS".to_owned()),
            });
        }
        let (length, limit) = (i32::from_be_bytes(prefix), self.max_response_bytes);
        let size = usize::try_from(length).ok().filter(|&size| size <= limit);
        let size =
            size.ok_or_else(|| self.malformed(api, MalformedResponse::FrameLength { length, limit }))?;
        self.receive(api, size).await
    }

    fn encode<R: Request>(&self, request: &R, version: i16) -> anyhow::Result<BytesMut> {
        // An Ottla source recognizes by this prefix that it must not turn the connection away, and that the end must include
        // records which wait for a delivery delay.
        let needs_prefix = matches!(api_of::<R>(), ApiKey::ApiVersions | ApiKey::ListOffsets);
        let client_id = if needs_prefix && !self.client_id.starts_with("ottla-mirror") {
            wire(&format!("ottla-mirror-{}", self.client_id))
        } else {
            self.client_id.clone()
        };
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(client_id));
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        header.encode(&mut frame, R::header_version(version))?;
        request.encode(&mut frame, version)?;
        let length = i32::try_from(frame.len() - 4)?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        Ok(frame)
    }

    async fn receive(&mut self, api: ApiKey, size: usize) -> Result<Bytes, ClientError> {
        let mut frame = BytesMut::with_capacity(size).limit(size);
        while frame.has_remaining_mut() {
            if transfer(&self.address, api, self.timeout, self.stream.read_buf(&mut frame)).await? == 0 {
                let address = self.address.clone();
                return Err(ClientError::Disconnected { address, api });
            }
        }
        Ok(frame.into_inner().freeze())
    }

    pub(super) fn malformed(&self, api: ApiKey, reason: MalformedResponse) -> ClientError {
        ClientError::Malformed {
            address: self.address.clone(),
            api,
            reason,
        }
    }

    fn unsupported(&self, api: ApiKey) -> ClientError {
        ClientError::UnsupportedApi {
            address: self.address.clone(),
            api,
        }
    }
}

async fn connect(address: &HostPort, settings: &ClientSettings) -> Result<Box<dyn ByteStream>, ClientError> {
    let unreachable = |reason: String| ClientError::Connect {
        address: address.clone(),
        reason,
    };
    let stream = TcpStream::connect((address.host.as_str(), address.port)).await;
    let stream = stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
    let stream = stream.map_err(|error| unreachable(error.to_string()))?;
    let Some(tls) = &settings.tls else {
        return Ok(Box::new(stream));
    };
    let failure = match tls
        .connect_without_alpn(&address.host, stream)
        .await
        .map_err(ConnectFailure::from)
    {
        Ok(stream) => return Ok(Box::new(stream)),
        Err(ConnectFailure::Tls(failure)) => failure,
        Err(ConnectFailure::OtherService) => TlsFailure::Other("the port has no TLS".to_owned()),
        Err(ConnectFailure::Closed) => {
            let reason =
                "the connection was closed during the TLS handshake, as happens on a port without TLS";
            return Err(unreachable(reason.to_owned()));
        }
        Err(other) => return Err(unreachable(other.to_string())),
    };
    Err(ClientError::Tls {
        address: address.clone(),
        failure,
    })
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// Exchanges a request for a response of 100 bytes, of which the broker sends `sent`, one in ten seconds.
    async fn receive_slowly(sent: usize) -> (Result<Bytes, ClientError>, u64) {
        let ((stream, mut broker), began) = (tokio::io::duplex(1024), Instant::now());
        let mut connection = BrokerConnection {
            address: HostPort {
                host: "127.0.0.1".to_owned(),
                port: 9092,
            },
            reauthenticate_at: None,
            stream: Box::new(stream),
            client_id: wire("test"),
            broker_versions: BTreeMap::new(),
            correlation_id: 0,
            max_response_bytes: 100,
            timeout: TIMEOUT,
        };
        let respond = async {
            broker.write_i32(100).await.unwrap();
            for _ in 0..sent {
                sleep(Duration::from_secs(10)).await;
                broker.write_u8(7).await.unwrap();
            }
        };
        let request = api_versions_request();
        let (result, ()) = tokio::join!(connection.exchange(&request, 3, Duration::ZERO), respond);
        (result, began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_times_out_only_when_it_stops_arriving() {
        assert!(matches!(receive_slowly(100).await, (Ok(frame), 1000) if frame == [7; 100][..]));
        assert!(matches!(
            receive_slowly(50).await,
            (Err(ClientError::Timeout { .. }), 530)
        ));
    }
}
