//! Logs in with the harness's Kafka client. Its calls block, so they run outside the runtime that the broker uses.

use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
use std::{io, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use kafka_protocol::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Request, StrBytes};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

pub(crate) struct Client(Arc<Mutex<harness::Client>>);

impl Client {
    pub(crate) async fn connect(address: SocketAddr) -> Self {
        let client = spawn_blocking(move || harness::Client::connect(address)).await;
        Self(Arc::new(Mutex::new(client.expect("the port is open"))))
    }

    /// Returns `None` if the broker closes the connection. Any other error, such as a timeout, fails the test.
    async fn run<T: Send + 'static>(
        &mut self,
        call: impl FnOnce(&mut harness::Client) -> io::Result<T> + Send + 'static,
    ) -> Option<T> {
        let client = Arc::clone(&self.0);
        let result = spawn_blocking(move || call(&mut client.lock())).await;
        match result.expect("the call does not panic") {
            Err(error) if matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) => None,
            result => Some(result.expect("a response or a close")),
        }
    }

    /// Sends a frame that fits the socket's buffer. It is not an error if the broker has closed the connection.
    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.0.lock().send_frame(bytes);
    }

    /// The next frame, or `None` if the broker closes the connection.
    pub(crate) async fn receive(&mut self) -> Option<Bytes> {
        self.run(harness::Client::receive_frame).await
    }

    /// Whether the broker has ended the connection.
    pub(crate) async fn is_closed(&mut self) -> bool {
        self.receive().await.is_none()
    }

    /// Sends a request and returns the response, or `None` if the broker closes the connection.
    pub(crate) async fn ask<R>(&mut self, version: i16, request: R) -> Option<R::Response>
    where
        R: Request<Response: Send> + Send + 'static,
    {
        self.run(move |client| client.try_call(version, &request)).await
    }

    pub(crate) async fn handshake(&mut self, version: i16, mechanism: &'static str) -> SaslHandshakeResponse {
        let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism));
        let response = self.ask(version, request).await;
        response.expect("a handshake is always answered")
    }

    pub(crate) async fn authenticate(&mut self, token: &[u8]) -> SaslAuthenticateResponse {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::copy_from_slice(token));
        let response = self.ask(2, request).await;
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
        self.ask(12, request).await.is_some()
    }
}
