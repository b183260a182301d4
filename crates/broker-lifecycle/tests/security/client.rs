//! A Kafka client that sends any requests in any order.

use std::net::SocketAddr;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiKey, MetadataRequest, MetadataResponse, RequestHeader, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::fake_controller::SOON;

pub(crate) struct Client(TcpStream);

impl Client {
    pub(crate) async fn connect(address: SocketAddr) -> Self {
        Self(TcpStream::connect(address).await.expect("the port is open"))
    }

    /// Sends bytes with a length prefix. It is not an error if the broker has closed the connection.
    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        let mut frame = BytesMut::with_capacity(4 + bytes.len());
        frame.put_i32(bytes.len() as i32);
        frame.put_slice(bytes);
        let _ = self.0.write_all(&frame).await;
    }

    /// The next frame, or `None` if the broker closes the connection.
    pub(crate) async fn receive(&mut self) -> Option<Bytes> {
        let read = async {
            let length = self.0.read_i32().await.ok()?;
            let mut bytes = vec![0; usize::try_from(length).expect("a length")];
            self.0.read_exact(&mut bytes).await.ok()?;
            Some(Bytes::from(bytes))
        };
        timeout(SOON, read).await.expect("an answer or an end in time")
    }

    /// Whether the broker has ended the connection.
    pub(crate) async fn is_closed(&mut self) -> bool {
        self.receive().await.is_none()
    }

    /// Sends a request and returns the response, or `None` if the broker closes the connection.
    pub(crate) async fn ask<M, R>(&mut self, key: ApiKey, version: i16, message: &M) -> Option<R>
    where
        M: Encodable + HeaderVersion,
        R: Decodable + HeaderVersion,
    {
        let header = RequestHeader::default()
            .with_request_api_key(key as i16)
            .with_request_api_version(version)
            .with_correlation_id(7)
            .with_client_id(Some(StrBytes::from_static_str("test")));
        let mut request = BytesMut::new();
        header
            .encode(&mut request, M::header_version(version))
            .expect("encodes");
        message.encode(&mut request, version).expect("encodes");
        self.send(&request).await;
        let mut answer = self.receive().await?;
        assert_eq!(answer.get_i32(), 7);
        if R::header_version(version) > 0 {
            assert_eq!(answer.get_u8(), 0, "no tagged fields");
        }
        let response = R::decode(&mut answer, version).expect("decodes");
        assert!(answer.is_empty(), "{answer:?}");
        Some(response)
    }

    pub(crate) async fn handshake(&mut self, version: i16, mechanism: &'static str) -> SaslHandshakeResponse {
        let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism));
        let response = self.ask(ApiKey::SaslHandshake, version, &request).await;
        response.expect("a handshake is always answered")
    }

    pub(crate) async fn authenticate(&mut self, token: &[u8]) -> SaslAuthenticateResponse {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::copy_from_slice(token));
        let response = self.ask(ApiKey::SaslAuthenticate, 2, &request).await;
        response.expect("a token is always answered")
    }

    /// Logs in with PLAIN and returns the response's error code.
    pub(crate) async fn log_in(&mut self, user: &str, password: &str) -> i16 {
        assert_eq!(self.handshake(1, "PLAIN").await.error_code, 0);
        let message = format!("\0{user}\0{password}");
        self.authenticate(message.as_bytes()).await.error_code
    }

    /// Whether the broker serves this client's requests.
    pub(crate) async fn is_served(&mut self) -> bool {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let response: Option<MetadataResponse> = self.ask(ApiKey::Metadata, 12, &request).await;
        response.is_some()
    }
}
