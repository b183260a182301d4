//! Whether a request may be forwarded to another broker.

/// Whether a request may be forwarded, if it must be handled by one particular broker or needs results from every
/// broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardingPolicy {
    /// This broker finds the responsible brokers and forwards the request to them.
    Cluster,
    /// The request was already forwarded. It is handled locally or fails, which prevents forwarding loops.
    LocalOnly,
}
