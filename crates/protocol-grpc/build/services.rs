//! Generates the clients and servers of the gRPC services.
//!
//! tonic's generator instantiates its whole request path for each method, in each crate that uses the method. For a
//! service without streams, this one emits the same interface as a thin layer over `crate::unary`.

use std::collections::BTreeSet;

use prost_build::{Method, Service, ServiceGenerator};

/// Generates the services without streams, and passes the others to tonic.
pub(crate) struct Generator {
    tonic: Box<dyn ServiceGenerator>,
    /// The requests and responses that already implement `UnaryMessage`.
    messages: BTreeSet<String>,
}

impl Generator {
    pub(crate) fn new() -> Self {
        let tonic = tonic_prost_build::configure().codec_path("crate::codec::BoundedCodec");
        Self {
            tonic: tonic.service_generator(),
            messages: BTreeSet::new(),
        }
    }
}

impl ServiceGenerator for Generator {
    fn generate(&mut self, service: Service, code: &mut String) {
        let streams = |method: &Method| method.client_streaming || method.server_streaming;
        if service.methods.iter().any(streams) {
            return self.tonic.generate(service, code);
        }
        for method in &service.methods {
            for message in [&method.input_type, &method.output_type] {
                if self.messages.insert(message.clone()) {
                    code.push_str(&unary_message(message));
                }
            }
        }
        code.push_str(&client(&service));
        code.push_str(&server(&service));
    }

    fn finalize(&mut self, code: &mut String) {
        self.tonic.finalize(code);
    }
}

fn unary_message(name: &str) -> String {
    format!(
        "impl crate::unary::UnaryMessage for {name} {{
            fn into_bytes(self) -> bytes::Bytes {{
                prost::Message::encode_to_vec(&self).into()
            }}
            fn from_bytes(bytes: bytes::Bytes) -> Result<Self, tonic::Status> {{
                crate::codec::decode(bytes)
            }}
        }}"
    )
}

/// Joins the code that `generate` returns for each method's path and documentation.
fn for_each_method(service: &Service, generate: impl Fn(&Method, &str, &str) -> String) -> String {
    let methods = service.methods.iter().map(|method| {
        let path = format!(
            "/{}.{}/{}",
            service.package, service.proto_name, method.proto_name
        );
        let mut docs = String::new();
        method.comments.append_with_indent(0, &mut docs);
        generate(method, &path, &docs)
    });
    methods.collect()
}

fn client(service: &Service) -> String {
    let methods = for_each_method(service, |method, path, docs| {
        format!(
            "{docs}pub async fn {name}(&mut self, request: impl IntoRequest<super::{request}>)
                -> Result<Response<super::{response}>, Status> {{
                let request = request.into_request().map(UnaryMessage::into_bytes);
                unary::decode_response(unary::call(&mut self.0, {path:?}, request).await)
            }}",
            name = method.name,
            request = method.input_type,
            response = method.output_type,
        )
    });
    format!(
        "pub mod {module}_client {{
            use tonic::codegen::InterceptedService;
            use tonic::transport::{{Channel, Endpoint, Error}};
            use tonic::{{IntoRequest, Response, Status, client::Grpc}};
            use crate::unary::{{self, UnaryMessage}};

            #[derive(Clone, Debug)]
            pub struct {name}Client<T>(Grpc<T>);

            impl {name}Client<Channel> {{
                pub async fn connect(uri: String) -> Result<Self, Error> {{
                    Ok(Self::new(Endpoint::new(uri)?.connect().await?))
                }}
            }}

            impl<T> {name}Client<T> {{
                pub fn new(channel: T) -> Self {{
                    Self(Grpc::new(channel))
                }}
                pub fn with_interceptor<F>(channel: T, interceptor: F) -> {name}Client<InterceptedService<T, F>> {{
                    {name}Client::new(InterceptedService::new(channel, interceptor))
                }}
                pub fn max_decoding_message_size(self, limit: usize) -> Self {{
                    Self(self.0.max_decoding_message_size(limit))
                }}
            }}

            impl<T: unary::Transport> {name}Client<T> {{ {methods} }}
        }}",
        module = service.name.to_lowercase(),
        name = service.name,
    )
}

fn server(service: &Service) -> String {
    let methods = for_each_method(service, |method, _, docs| {
        format!(
            "{docs}async fn {name}(&self, request: Request<super::{request}>)
                -> Result<Response<super::{response}>, Status>;",
            name = method.name,
            request = method.input_type,
            response = method.output_type,
        )
    });
    let routes = for_each_method(service, |method, path, _| {
        format!(
            "{path:?} => |service, request| Box::pin(async move {{
                unary::encode_response(service.{name}(unary::decode_request(request)?).await)
            }}),",
            name = method.name,
        )
    });
    format!(
        "pub mod {module}_server {{
            use std::sync::Arc;
            use tonic::{{Request, Response, Status}};
            use crate::unary;

            #[tonic::async_trait]
            pub trait {name}: Send + Sync + 'static {{ {methods} }}

            pub type {name}Server = unary::Server<dyn {name}>;

            impl {name}Server {{
                pub fn new(service: impl {name}) -> Self {{
                    Self::from_arc(Arc::new(service))
                }}
            }}

            impl unary::Routing for dyn {name} {{
                const NAME: &'static str = \"{package}.{name}\";
                fn handler(path: &str) -> Option<unary::Handler<Self>> {{
                    Some(match path {{
                        {routes}
                        _ => return None,
                    }})
                }}
            }}
        }}",
        module = service.name.to_lowercase(),
        package = service.package,
        name = service.name,
    )
}
