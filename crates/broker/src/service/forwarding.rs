//! Whether a request may be forwarded to another broker.

/// Controls forwarding of a request that needs one particular broker, or a part from every broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForwardingPolicy {
    /// This broker finds the responsible brokers and forwards the request to them.
    Cluster,
    /// The request was already forwarded. It is handled locally or fails, which prevents forwarding loops.
    Here,
}
