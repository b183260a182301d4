//! Rejects requests whose data would not fit in a record, before they change any state.
//!
//! Strings in Kafka's group records have 16-bit lengths, but strings in requests can be longer. A record must also fit
//! in a batch. Without these checks, one request could create a group that cannot be stored, and every rebalance would
//! fail when the leader sends its assignment.

use kafka_protocol::messages::JoinGroupRequest;
use protocol::ErrorCode;

use super::{
    config::GroupConfig,
    ids::{MemberId, fits},
    request::{GroupCoordinatorResult, GroupRequest, RequestingClientInfo},
};

/// The maximum number of protocols per member. Clients have a handful, and comparing them takes quadratic time.
const PROTOCOLS_MAX: usize = 256;

/// The maximum overhead of a group record with one member, excluding strings and member metadata: versions, lengths and
/// numbers.
const FRAMING: usize = 64;

/// Returns the error for a request that is invalid in any group, or `None` if it is valid.
pub(super) fn validation_error(
    request: &GroupRequest,
    caller: &RequestingClientInfo,
    config: &GroupConfig,
    outcome: &mut GroupCoordinatorResult,
) -> Option<ErrorCode> {
    // Each of its groups is validated by itself.
    if matches!(request, GroupRequest::DescribeEach(..)) {
        return None;
    }
    let group_id = request.group_id().unwrap_or_default();
    if !fits(group_id) || group_id.is_empty() && needs_group_id(request) {
        return Some(ErrorCode::InvalidGroupId);
    }
    let GroupRequest::Join { body, .. } = request else {
        return None;
    };
    let protocols = body.protocols.iter().map(|protocol| protocol.name.as_str());
    if body.protocols.len() > PROTOCOLS_MAX || !fits(&body.protocol_type) || !protocols.into_iter().all(fits)
    {
        return Some(ErrorCode::InconsistentGroupProtocol);
    }
    let instance_id = body.group_instance_id.as_deref().unwrap_or_default();
    if !fits(instance_id) {
        return Some(ErrorCode::InvalidRequest);
    }
    // No coordinator can have issued such an id. This error makes the client rejoin without one.
    if !fits(&body.member_id) {
        return Some(ErrorCode::UnknownMemberId);
    }
    // Kafka's coordinator returns this error when the log rejects a record as too large.
    let bytes = record_size_with_only_member(body, caller);
    let why = config.check_size("The member's subscription", bytes).err()?;
    outcome.report_rejection(group_id, ErrorCode::UnknownServerError, why);
    Some(ErrorCode::UnknownServerError)
}

/// Returns the size that the group's metadata record would have with only this joining member and no assignment, in
/// bytes.
fn record_size_with_only_member(body: &JoinGroupRequest, caller: &RequestingClientInfo) -> usize {
    let protocol_sizes = body.protocols.iter().map(|it| it.name.len() + it.metadata.len());
    let instance_id = body.group_instance_id.as_deref().unwrap_or_default();
    // The member id occurs twice, because the member is also the leader.
    let longest_fresh_id = caller.client_id.len().max(instance_id.len()) + MemberId::SUFFIX;
    FRAMING
        + body.group_id.len()
        + body.protocol_type.len()
        + protocol_sizes.max().unwrap_or(0)
        + 2 * body.member_id.len().max(longest_fresh_id)
        + instance_id.len()
        + caller.client_id.len()
        + caller.client_host.len()
}

/// Whether a request needs a non-empty group id. Offset commits, offset fetches and most admin requests accept the
/// empty id, which early consumers used.
fn needs_group_id(request: &GroupRequest) -> bool {
    match request {
        GroupRequest::Join { .. }
        | GroupRequest::Sync(_)
        | GroupRequest::Heartbeat(_)
        | GroupRequest::Leave(_)
        | GroupRequest::CommitInTransaction { .. }
        | GroupRequest::DeleteOffsets(_)
        | GroupRequest::DescribeShare(_)
        | GroupRequest::DescribeStreams(_)
        | GroupRequest::DescribeShareOffsets(_)
        | GroupRequest::AlterShareOffsets(_)
        | GroupRequest::DeleteShareOffsets(_)
        | GroupRequest::SyncShareWindows { .. }
        | GroupRequest::DescribeConsumer(_) => true,
        // These requests are validated separately, with an error message.
        GroupRequest::ConsumerHeartbeat { .. }
        | GroupRequest::ShareHeartbeat(_)
        | GroupRequest::StreamsHeartbeat(_) => false,
        GroupRequest::CommitOffsets(_)
        | GroupRequest::FetchOffsets { .. }
        | GroupRequest::Describe(_)
        | GroupRequest::DescribeEach(..)
        | GroupRequest::List(_)
        | GroupRequest::ScanPositions(_)
        | GroupRequest::NoteLogStarts(_)
        | GroupRequest::ResetOffsets(_)
        | GroupRequest::InspectMembers { .. }
        | GroupRequest::Import(_)
        | GroupRequest::Delete(_) => false,
    }
}
