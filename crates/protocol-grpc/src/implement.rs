//! An alternative to `#[async_trait]` that compiles faster for services with a large state.

use std::pin::Pin;

use tonic::{Response, Status};

/// The future that a method of a generated service trait returns.
pub type Call<'a, T> = Pin<Box<dyn Future<Output = Result<Response<T>, Status>> + Send + 'a>>;

/// Implements each method of a service trait with the type's own `async fn` of the same name, which must exist.
///
/// The methods have the signature that `async_trait` generates, but box their futures in a function without its lifetime
/// bounds. With those bounds, the compiler cannot cache its proof that the service's state is `Sync`, and repeats it for
/// each method.
#[macro_export]
macro_rules! implement_service {
    (impl $service:ident for $server:ty {
        $(type $stream:ident = $stream_type:ty;)*
        $(fn $name:ident($request:ty) -> $response:ty;)*
    }) => {
        impl $service for $server {
            $(type $stream = $stream_type;)*

            $(fn $name<'server, 'call>(&'server self, request: tonic::Request<$request>) -> $crate::Call<'call, $response>
            where
                'server: 'call,
                Self: 'call,
            {
                fn call(server: &$server, request: tonic::Request<$request>) -> $crate::Call<'_, $response> {
                    Box::pin(server.$name(request))
                }
                call(self, request)
            })*
        }
    };
}
