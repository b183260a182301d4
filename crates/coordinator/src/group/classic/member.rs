//! One member of a classic group.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{
    describe_groups_response::DescribedGroupMember, join_group_request::JoinGroupRequestProtocol,
};

use super::super::{
    ids::{InstanceId, MemberId, wire},
    records::{MemberMetadata, SupportedProtocol},
    request::RequestCorrelationToken,
};

/// Copies a request's protocols, so that the member does not keep the request buffer alive. If a name occurs twice, the
/// first entry wins.
pub(in super::super) fn supported(protocols: &[JoinGroupRequestProtocol]) -> Vec<SupportedProtocol> {
    let mut all: Vec<SupportedProtocol> = Vec::with_capacity(protocols.len());
    for protocol in protocols {
        if !all.iter().any(|known| *known.name == *protocol.name) {
            all.push(SupportedProtocol {
                name: Arc::from(protocol.name.as_str()),
                metadata: Bytes::copy_from_slice(&protocol.metadata),
            });
        }
    }
    all
}

/// A JoinGroup or SyncGroup request whose response is delayed until the rebalance progresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ParkedRequest {
    pub(super) token: RequestCorrelationToken,
    pub(super) api_version: i16,
}

/// A member, from its first JoinGroup request until it leaves or is removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClassicMember {
    pub(super) id: MemberId,
    pub(super) instance_id: Option<InstanceId>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
    /// The supported protocols in order of preference. A replayed member has only the group's selected protocol.
    pub(super) protocols: Vec<SupportedProtocol>,
    pub(super) assignment: Bytes,
    /// Whether the member has not been part of a generation yet. Such a member does not know its id and cannot
    /// heartbeat, so its session can expire even while its JoinGroup request waits for a response.
    pub(super) is_new: bool,
    pub(super) awaiting_join: Option<ParkedRequest>,
    pub(super) awaiting_sync: Option<ParkedRequest>,
}

/// Converts a timeout from a request or a record. A negative timeout becomes zero.
pub(super) fn timeout(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}

impl ClassicMember {
    /// Creates a member from its record in `__consumer_offsets`. It has no pending JoinGroup or SyncGroup request and
    /// is expected to heartbeat.
    pub(super) fn replayed(record: &MemberMetadata, protocol: &Arc<str>) -> Self {
        Self {
            id: record.member_id.clone(),
            instance_id: record.instance_id.clone(),
            client_id: record.client_id.clone(),
            client_host: record.client_host.clone(),
            rebalance_timeout_ms: record.rebalance_timeout_ms,
            session_timeout_ms: record.session_timeout_ms,
            protocols: vec![SupportedProtocol {
                name: protocol.clone(),
                metadata: record.subscription.clone(),
            }],
            assignment: record.assignment.clone(),
            is_new: false,
            awaiting_join: None,
            awaiting_sync: None,
        }
    }

    /// Applies a newer record. In-memory state is kept: the member's waiting JoinGroup and SyncGroup requests, and the
    /// member's other protocols if its metadata for the selected protocol is unchanged.
    pub(super) fn apply_record(&mut self, record: &MemberMetadata, protocol: &Arc<str>) {
        let before = std::mem::replace(self, Self::replayed(record, protocol));
        if before.metadata(protocol) == record.subscription && !before.protocols.is_empty() {
            self.protocols = before.protocols;
        }
        self.is_new = before.is_new;
        self.awaiting_join = before.awaiting_join;
        self.awaiting_sync = before.awaiting_sync;
    }

    /// Converts the member to its stored form.
    pub(super) fn to_record(&self, protocol: &str) -> MemberMetadata {
        MemberMetadata {
            member_id: self.id.clone(),
            instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            subscription: self.metadata(protocol),
            assignment: self.assignment.clone(),
        }
    }

    /// Returns the member's metadata for a protocol, or empty bytes if it does not support the protocol.
    pub(super) fn metadata(&self, protocol: &str) -> Bytes {
        self.protocols
            .iter()
            .find(|supported| *supported.name == *protocol)
            .map_or_else(Bytes::new, |supported| supported.metadata.clone())
    }

    pub(super) fn session_timeout(&self) -> u64 {
        timeout(self.session_timeout_ms)
    }

    /// Whether the member is exempt from its session timeout because it is waiting for the coordinator's response.
    pub(super) fn is_exempt_from_session_timeout(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }

    /// Describes the member for DescribeGroups. Metadata and assignment are included only if `protocol` is given.
    pub(super) fn describe(&self, protocol: Option<&str>) -> DescribedGroupMember {
        let described = DescribedGroupMember::default()
            .with_member_id(self.id.to_wire())
            .with_group_instance_id(self.instance_id.as_ref().map(InstanceId::to_wire))
            .with_client_id(wire(&self.client_id))
            .with_client_host(wire(&self.client_host));
        match protocol {
            Some(protocol) => described
                .with_member_metadata(self.metadata(protocol))
                .with_member_assignment(self.assignment.clone()),
            None => described,
        }
    }
}
