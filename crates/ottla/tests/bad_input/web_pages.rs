//! Requests that a page of another site can make a browser send.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use prost_reflect::DescriptorPool;

use harness::DevNode;

/// The status code of an HTTP/1.1 request with an empty gRPC message as its body.
fn status(address: SocketAddr, line: &str, headers: &str) -> u16 {
    let mut stream = TcpStream::connect(address).unwrap();
    let request = format!("{line} HTTP/1.1\r\n{headers}\r\nContent-Length: 5\r\n\r\n\0\0\0\0\0");
    stream.write_all(request.as_bytes()).unwrap();
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    str::from_utf8(&start[9..]).unwrap().parse().unwrap()
}

#[test]
fn every_port_rejects_cross_site_requests() {
    let node = DevNode::start(&[]);
    let cross_site = "Host: localhost\r\nOrigin: http://pages.example\r\nContent-Type: text/plain";
    let rebound = "Host: pages.example\r\nOrigin: http://pages.example\r\nContent-Type: application/grpc";
    let descriptors = DescriptorPool::decode(protocol::grpc::FILE_DESCRIPTOR_SET).unwrap();
    // The client port, the broker's internal port and the controller's.
    for distance in [0, 10_000, 10_100] {
        let mut address = node.address();
        address.set_port(address.port() + distance);
        let mut served = 0;
        for service in descriptors.services() {
            for method in service.methods() {
                let line = format!("POST /{}/{}", service.full_name(), method.name());
                let found = (
                    status(address, &line, cross_site),
                    status(address, &line, rebound),
                );
                assert!(
                    matches!(found, (415, 403) | (404, _)),
                    "{address} {line}: {found:?}"
                );
                served += usize::from(found.0 != 404);
            }
        }
        assert!(served > 0, "{address}");
        assert_eq!(
            status(
                address,
                "GET /metrics",
                "Host: pages.example\r\nAccept-Language: en"
            ),
            403
        );
        assert_eq!(status(address, "GET /metrics", "Host: ottla.svc.example"), 200);
    }
}
