//! Detects a connection's protocol from its first bytes.
//!
//! A Kafka connection begins with a four-byte frame length. HTTP/1 and HTTP/2 begin with an uppercase method, which as
//! a length would exceed a gigabyte. TLS begins with a handshake record, which would exceed 350 MB. Both are larger
//! than any frame that a broker accepts by default.

use transport::node_login::MAGIC;

/// The protocol that was detected from a connection's first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DetectedProtocol {
    /// Kafka's binary protocol.
    Kafka,
    /// HTTP/1 or HTTP/2 (gRPC).
    Http,
    /// A TLS handshake.
    Tls,
    /// Ottla's own SASL login between cluster nodes, after which the connection continues with HTTP/2.
    NodeLogin,
}

/// The number of initial bytes of a connection that always suffice to detect its protocol with [`classify`].
pub(super) const ENOUGH: usize = 4;

/// The first four bytes of each HTTP/1 method and of the HTTP/2 preface.
const HTTP: [&[u8; 4]; 10] = [
    b"PRI ", b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC", b"CONN", b"TRAC",
];

/// Detects the protocol from the bytes received so far. Returns `None` if more are needed.
pub(super) fn classify(bytes: &[u8]) -> Option<DetectedProtocol> {
    let head = &bytes[..bytes.len().min(ENOUGH)];
    if head.is_empty() {
        return None;
    }
    if let Some(protocol) = [0x16, 0x03].get(..head.len().min(2))
        && head.starts_with(protocol)
    {
        return (head.len() >= 2).then_some(DetectedProtocol::Tls);
    }
    if MAGIC.starts_with(head) {
        return (head.len() == ENOUGH).then_some(DetectedProtocol::NodeLogin);
    }
    let may_be_http = HTTP.iter().any(|method| method.starts_with(head));
    match (may_be_http, head.len() == ENOUGH) {
        (true, true) => Some(DetectedProtocol::Http),
        (true, false) => None,
        (false, _) => Some(DetectedProtocol::Kafka),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_protocol_is_detected_from_the_first_bytes() {
        assert_eq!(classify(b""), None);
        assert_eq!(classify(&[0, 0, 0, 40]), Some(DetectedProtocol::Kafka));
        assert_eq!(
            classify(&[0]),
            Some(DetectedProtocol::Kafka),
            "one byte tells most Kafka clients"
        );
        assert_eq!(classify(b"P"), None);
        assert_eq!(classify(b"PO"), None);
        assert_eq!(classify(b"POST / HTTP/1.1"), Some(DetectedProtocol::Http));
        assert_eq!(classify(b"PRI * HTTP/2.0"), Some(DetectedProtocol::Http));
        assert_eq!(classify(b"PX"), Some(DetectedProtocol::Kafka));
        assert_eq!(classify(b"O"), None);
        assert_eq!(classify(b"OPTIONS"), Some(DetectedProtocol::Http));
        assert_eq!(classify(MAGIC), Some(DetectedProtocol::NodeLogin));
        assert_eq!(classify(&[0x16]), None);
        assert_eq!(classify(&[0x16, 0x03, 0x01]), Some(DetectedProtocol::Tls));
        assert_eq!(classify(&[0x16, 0x04, 0, 0]), Some(DetectedProtocol::Kafka));
    }

    #[test]
    fn four_bytes_always_suffice() {
        for first in 0..=u8::MAX {
            for second in [0, 3, b'R', b'O', b'E'] {
                assert!(classify(&[first, second, 0, 0]).is_some());
            }
        }
    }
}
