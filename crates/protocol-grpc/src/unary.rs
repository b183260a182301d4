//! The request path that all methods of the services without streams share.
//!
//! tonic sees only encoded messages here, so its generic code is compiled once, and not once for each method.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::codegen::{self, BoxFuture, Service, StdError, http};
use tonic::server::{NamedService, UnaryService};
use tonic::{Request, Response, Status};

use crate::codec::PassthroughCodec;

/// A request or response. Unlike prost's methods these are not generic, so each is compiled once, in this crate.
pub(crate) trait UnaryMessage: Sized {
    fn into_bytes(self) -> Bytes;
    fn from_bytes(bytes: Bytes) -> Result<Self, Status>;
}

/// What a client sends its calls through, usually a `Channel`.
pub trait Transport:
    GrpcService<Body, ResponseBody: codegen::Body<Data = Bytes, Error: Into<StdError>> + Send + 'static>
{
}

impl<T> Transport for T where
    T: GrpcService<Body, ResponseBody: codegen::Body<Data = Bytes, Error: Into<StdError>> + Send + 'static>
{
}

pub(crate) async fn call(
    client: &mut tonic::client::Grpc<impl Transport>,
    path: &'static str,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, Status> {
    let ready = client.ready().await;
    ready.map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))?;
    let path = http::uri::PathAndQuery::from_static(path);
    client.unary(request, path, PassthroughCodec).await
}

pub(crate) fn decode_request<M: UnaryMessage>(request: Request<Bytes>) -> Result<Request<M>, Status> {
    let (metadata, extensions, bytes) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, M::from_bytes(bytes)?))
}

pub(crate) fn encode_response<M: UnaryMessage>(
    response: Result<Response<M>, Status>,
) -> Result<Response<Bytes>, Status> {
    Ok(response?.map(M::into_bytes))
}

pub(crate) fn decode_response<M: UnaryMessage>(
    response: Result<Response<Bytes>, Status>,
) -> Result<Response<M>, Status> {
    let (metadata, bytes, extensions) = response?.into_parts();
    Ok(Response::from_parts(metadata, M::from_bytes(bytes)?, extensions))
}

type PendingResponse = BoxFuture<Response<Bytes>, Status>;

/// Decodes a request, calls one method of the service `S`, and encodes its response.
pub type Handler<S> = fn(Arc<S>, Request<Bytes>) -> PendingResponse;

/// The methods of a service. The build script implements it for the trait object of each service.
pub trait Routing: Send + Sync + 'static {
    /// The service's name, with its package.
    const NAME: &'static str;

    /// The handler of the method at `path`, if the service has that method.
    fn handler(path: &str) -> Option<Handler<Self>>;
}

/// The server of the service `S`. Its default size limits are tonic's: 4 MiB for a request, and none for a response.
pub struct Server<S: ?Sized> {
    service: Arc<S>,
    request_limit: Option<usize>,
    response_limit: Option<usize>,
}

impl<S: ?Sized> Server<S> {
    /// Creates a server for a service that is shared.
    pub fn from_arc(service: Arc<S>) -> Self {
        Self {
            service,
            request_limit: None,
            response_limit: None,
        }
    }

    /// Limits the size of a request.
    pub fn max_decoding_message_size(mut self, limit: usize) -> Self {
        self.request_limit = Some(limit);
        self
    }

    /// Limits the size of a response.
    pub fn max_encoding_message_size(mut self, limit: usize) -> Self {
        self.response_limit = Some(limit);
        self
    }
}

impl<S: ?Sized> Clone for Server<S> {
    fn clone(&self) -> Self {
        Self {
            service: Arc::clone(&self.service),
            ..*self
        }
    }
}

impl<S: Routing + ?Sized> fmt::Debug for Server<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Server").field(&S::NAME).finish()
    }
}

impl<S: Routing + ?Sized> NamedService for Server<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Routing + ?Sized> Service<http::Request<Body>> for Server<S> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Some(handler) = S::handler(request.uri().path()) else {
            // Clients recognize an older server by the empty message.
            return Box::pin(async { Ok(Status::unimplemented("").into_http()) });
        };
        let service = Arc::clone(&self.service);
        let method = Method(Box::new(move |request| handler(Arc::clone(&service), request)));
        let grpc = tonic::server::Grpc::new(PassthroughCodec);
        let mut grpc = grpc.apply_max_message_size_config(self.request_limit, self.response_limit);
        Box::pin(async move { Ok(grpc.unary(method, request).await) })
    }
}

/// A handler together with its service.
struct Method(Box<dyn Fn(Request<Bytes>) -> PendingResponse + Send>);

impl UnaryService<Bytes> for Method {
    type Response = Bytes;
    type Future = PendingResponse;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        (self.0)(request)
    }
}

#[cfg(test)]
mod tests;
