//! One entry of the audit trail. Its JSON form is a public interface (`docs/audit-trail.md`).

use serde::Serialize;
use serde_json::{Map, Value};

/// A finished administrative request, or a read of records in the console.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct AuditEvent {
    /// When the request ended, in RFC 3339 form.
    pub time: String,
    /// The node that received the request from the client.
    pub node: i32,
    pub principal: String,
    /// The person's name from the caller's token. It has no part in authorization.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub display_name: Option<String>,
    /// How the caller logged in, if it did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mechanism: Option<&'static str>,
    pub address: String,
    pub listener: String,
    pub interface: Interface,
    pub client_id: String,
    pub operation: &'static str,
    /// The names of the topics, groups, users and other resources in the request.
    pub resources: Vec<String>,
    pub arguments: Map<String, Value>,
    pub result: AuditResult,
    /// The error codes, each with its item.
    pub error: Option<String>,
    /// The position of this event, from 1, if the request has several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<usize>,
    /// The number of the request's events, if it has several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parts: Option<usize>,
}

/// How a request reached the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Interface {
    Kafka,
    Grpc,
    Console,
    Rest,
    Registry,
    /// The broker made the change because another request of the client needed it.
    Automatic,
}

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AuditResult {
    Ok,
    /// Some of its items succeeded.
    Partial,
    Denied,
    Failed,
    /// The change may have been made, or may still be.
    Unknown,
}

impl AuditResult {
    /// Whether the request was turned down. Anybody can cause such an event, so its cost is limited.
    pub fn is_rejection(self) -> bool {
        matches!(self, Self::Denied | Self::Failed)
    }
}
