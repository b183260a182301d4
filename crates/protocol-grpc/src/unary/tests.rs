use tonic::Code;
use tonic::client::Grpc;
use tonic_prost::ProstCodec;

use super::*;
use crate::v1::node_client::NodeClient;
use crate::v1::node_server::{Node, NodeServer};
use crate::v1::{InternalHello, NodeProcess, ProbeReply, ProbeRequest};

const PROBE: &str = "/ottla.v1.Node/Probe";

/// Returns the request's handshake and metadata.
struct Echo;

#[tonic::async_trait]
impl Node for Echo {
    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeReply>, Status> {
        let (metadata, extensions, ProbeRequest { hello }) = request.into_parts();
        let reply = ProbeReply {
            hello,
            ..ProbeReply::default()
        };
        Ok(Response::from_parts(metadata, reply, extensions))
    }

    async fn describe_process(&self, _: Request<ProbeRequest>) -> Result<Response<NodeProcess>, Status> {
        Err(Status::unavailable("not now"))
    }
}

fn probe(cluster_id: &str) -> ProbeRequest {
    let hello = InternalHello {
        cluster_id: cluster_id.to_owned(),
        ..InternalHello::default()
    };
    ProbeRequest { hello: Some(hello) }
}

#[tokio::test]
async fn messages_metadata_and_errors_reach_the_other_side() {
    let mut client = NodeClient::new(NodeServer::new(Echo));
    let mut request = Request::new(probe("a"));
    request.metadata_mut().insert("key", "value".parse().unwrap());
    let response = client.probe(request).await.unwrap();
    assert_eq!(response.metadata().get("key").unwrap(), "value");
    assert_eq!(response.into_inner().hello, probe("a").hello);
    let status = client.describe_process(probe("a")).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "not now"));
}

#[tokio::test]
async fn a_client_with_the_standard_codec_is_served() {
    let mut client = Grpc::new(NodeServer::new(Echo));
    // An empty message is a frame of no bytes.
    for request in [probe("a"), ProbeRequest::default()] {
        let (path, codec) = (PROBE.parse().unwrap(), ProstCodec::<_, ProbeReply>::default());
        let response = client.unary(Request::new(request.clone()), path, codec).await;
        assert_eq!(response.unwrap().into_inner().hello, request.hello);
    }
}

#[tokio::test]
async fn unknown_methods_and_malformed_messages_get_the_errors_of_tonic() {
    let mut client = Grpc::new(NodeServer::new(Echo));
    let malformed = || Request::new(Bytes::from_static(&[0x0a, 9]));
    let unknown = call(&mut client, "/ottla.v1.Node/Later", malformed())
        .await
        .unwrap_err();
    assert_eq!((unknown.code(), unknown.message()), (Code::Unimplemented, ""));
    let status = call(&mut client, PROBE, malformed()).await.unwrap_err();
    assert_eq!(status.code(), Code::Internal);
}

#[tokio::test]
async fn each_size_limit_applies() {
    let server = || NodeServer::new(Echo);
    for mut client in [
        NodeClient::new(server().max_decoding_message_size(100)),
        NodeClient::new(server().max_encoding_message_size(100)),
        NodeClient::new(server()).max_decoding_message_size(100),
    ] {
        client.probe(probe("a")).await.unwrap();
        let status = client.probe(probe(&"a".repeat(100))).await.unwrap_err();
        assert_eq!(status.code(), Code::OutOfRange);
    }
    let over_the_default = probe(&"a".repeat(4 << 20));
    let status = NodeClient::new(server())
        .probe(over_the_default)
        .await
        .unwrap_err();
    assert!(status.message().contains("4194304"), "{status}");
}
