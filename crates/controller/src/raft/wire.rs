//! Encodes Raft messages as payloads of the internal gRPC service. They are JSON, except that the entries of an append
//! keep the metadata log's batch format.
//!
//! An append consists of the length of its JSON part (u32, big-endian), that part, and the batches.
//!
//! Controllers of different releases exchange these messages. Where openraft's serde form differs from the released
//! one, this module has its own type.

use bytes::{BufMut, Bytes, BytesMut};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::codec::{self, CodecError};
use super::types::{LogId, TypeConfig, Vote};

/// Why a payload is not a valid Raft message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WireError {
    /// The JSON part does not parse.
    #[error("Raft message: {0}")]
    Json(#[from] serde_json::Error),
    /// An entry does not parse.
    #[error("Raft message: {0}")]
    Entry(#[from] CodecError),
    /// The payload is shorter than its length prefix.
    #[error("the Raft message is truncated")]
    Truncated,
    /// The term is too large for the metadata log.
    #[error("the Raft message has term {0}, which is too large for the metadata log")]
    Term(u64),
    /// An append that starts at the beginning of the log cannot conflict.
    #[error("the Raft reply reports a conflict, but the request has no previous entry")]
    ConflictAtStart,
}

impl From<WireError> for tonic::Status {
    fn from(error: WireError) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

#[derive(Serialize, Deserialize)]
struct AppendEntriesHeader {
    vote: Vote,
    prev_log_id: Option<LogId>,
    leader_commit: Option<LogId>,
}

/// A follower's reply to AppendEntries. It omits openraft's conflict hint, so the leader finds the last common entry by
/// binary search.
#[derive(Serialize, Deserialize)]
pub(crate) enum AppendReply {
    /// The follower's log is durable up to the request's last entry.
    Success,
    /// The follower lacks the request's previous entry.
    Conflict,
    /// The follower has this vote, which is higher than the request's.
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendReply {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendReply {
    /// Adds the log ids of the request that this replies to.
    pub(crate) fn into_result(
        self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, WireError> {
        Ok(match self {
            Self::Success => Ok(request.last_log_id()),
            Self::Conflict => Err(AppendError::Conflict {
                log_id: request.prev_log_id.ok_or(WireError::ConflictAtStart)?,
                hint: None,
            }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

#[derive(Serialize, Deserialize)]
struct VoteMessage {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// Whether the leader of the previous term asked the candidate to take over.
    #[serde(default)]
    leadership_transfer: bool,
}

/// Encodes a request for a vote or a pre-vote.
pub(crate) fn vote_to_payload(request: &VoteRequest<TypeConfig>) -> Result<Bytes, WireError> {
    to_payload(&VoteMessage {
        vote: request.vote,
        last_log_id: request.last_log_id,
        leadership_transfer: request.leadership_transfer_from.is_some(),
    })
}

/// Decodes a request for a vote or a pre-vote at a voter that has `own_vote`.
///
/// A transfer overrides only the lease of the leader that asked for it, which the message does not name. A term has at
/// most one leader, so it is this voter's leader exactly if the candidate campaigns in the next term.
pub(crate) fn vote_from_payload(
    payload: &[u8],
    own_vote: Vote,
) -> Result<VoteRequest<TypeConfig>, WireError> {
    let message: VoteMessage = from_payload(payload)?;
    check_term(&message.vote)?;
    let succeeds_own_leader =
        own_vote.committed && own_vote.leader_id.term + 1 == message.vote.leader_id.term;
    Ok(VoteRequest {
        vote: message.vote,
        last_log_id: message.last_log_id,
        leadership_transfer_from: (message.leadership_transfer && succeeds_own_leader).then_some(own_vote),
    })
}

/// Encodes a Raft message in its serde form.
pub(crate) fn to_payload(message: &impl Serialize) -> Result<Bytes, WireError> {
    Ok(serde_json::to_vec(message)?.into())
}

/// Decodes a Raft message from its serde form.
pub(crate) fn from_payload<T: DeserializeOwned>(payload: &[u8]) -> Result<T, WireError> {
    Ok(serde_json::from_slice(payload)?)
}

/// Encodes an AppendEntries request.
pub(crate) fn append_to_payload(request: &AppendEntriesRequest<TypeConfig>) -> Result<Bytes, WireError> {
    let head = serde_json::to_vec(&AppendEntriesHeader {
        vote: request.vote,
        prev_log_id: request.prev_log_id,
        leader_commit: request.leader_commit,
    })?;
    let mut payload = BytesMut::new();
    payload.put_u32(head.len() as u32);
    payload.extend_from_slice(&head);
    for entry in &request.entries {
        payload.extend_from_slice(&codec::encode(entry)?);
    }
    Ok(payload.freeze())
}

/// Decodes an AppendEntries request. Its entries share the payload's memory.
pub(crate) fn append_from_payload(payload: &Bytes) -> Result<AppendEntriesRequest<TypeConfig>, WireError> {
    let length: [u8; 4] = payload
        .get(..4)
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or(WireError::Truncated)?;
    let end = 4_usize
        .checked_add(u32::from_be_bytes(length) as usize)
        .filter(|&end| end <= payload.len())
        .ok_or(WireError::Truncated)?;
    let head: AppendEntriesHeader = serde_json::from_slice(&payload[4..end])?;
    check_term(&head.vote)?;
    Ok(AppendEntriesRequest {
        vote: head.vote,
        prev_log_id: head.prev_log_id,
        leader_commit: head.leader_commit,
        entries: codec::decode_all(payload.slice(end..)).collect::<Result<_, _>>()?,
    })
}

/// Rejects a vote whose term does not fit the log, before Raft adopts it.
pub(crate) fn check_term(vote: &Vote) -> Result<(), WireError> {
    let term = vote.leader_id.term;
    i32::try_from(term).map(drop).map_err(|_| WireError::Term(term))
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;
    use openraft::raft::{SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteResponse};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::super::types::{Entry, Payload, SnapshotMeta, log_id};
    use super::*;

    fn append(term: u64) -> AppendEntriesRequest<TypeConfig> {
        AppendEntriesRequest {
            vote: Vote::new_committed(term, 101),
            prev_log_id: Some(log_id(1, 4)),
            leader_commit: None,
            entries: vec![
                Entry::new(log_id(2, 5), Payload::Blank),
                Entry::new(log_id(2, 6), Payload::Blank),
            ],
        }
    }

    #[test]
    fn an_append_round_trips() {
        let request = append(3);
        let decoded = append_from_payload(&append_to_payload(&request).unwrap()).unwrap();
        assert_eq!(decoded.entries, request.entries);
        assert_eq!(
            (decoded.vote, decoded.prev_log_id, decoded.leader_commit),
            (request.vote, request.prev_log_id, request.leader_commit)
        );
    }

    #[test]
    fn a_term_too_large_for_the_log_is_rejected() {
        let payload = append_to_payload(&append(1 << 40)).unwrap();
        assert!(matches!(append_from_payload(&payload), Err(WireError::Term(_))));
    }

    fn vote_json(term: u64, committed: bool) -> Value {
        json!({"leader_id": {"term": term, "voted_for": 101}, "committed": committed})
    }

    #[track_caller]
    fn assert_form<T: Serialize + DeserializeOwned>(released: &Value) {
        let message: T = from_payload(&to_payload(released).unwrap()).unwrap();
        assert_eq!(&json!(message), released);
    }

    #[test]
    fn messages_keep_their_released_form() {
        let (vote, id) = (vote_json(3, true), json!({"leader_id": 2, "index": 6}));
        assert_form::<AppendEntriesHeader>(&json!({"vote": vote, "prev_log_id": id, "leader_commit": id}));
        assert_form::<VoteResponse<TypeConfig>>(
            &json!({"vote": vote, "vote_granted": true, "last_log_id": id}),
        );
        let transfer = json!({"from_leader": vote, "to_node_id": 102, "last_log_id": id});
        assert_form::<TransferLeaderRequest<TypeConfig>>(&transfer);
        for response in [
            json!({"Ok": null}),
            json!({"Err": {"VoteChanged": {"expected": vote, "actual": vote}}}),
            json!({"Err": {"LogNotFlushed": {"expected": id, "actual": null}}}),
        ] {
            assert_form::<TransferLeaderResponse<TypeConfig>>(&response);
        }
        let voter = json!({"address": "h:1", "directory_id": protocol::DirectoryId::random()});
        let members = json!({"log_id": id, "membership": {"configs": [[101]], "nodes": {"101": voter}}});
        assert_form::<SnapshotMeta>(
            &json!({"last_log_id": id, "last_membership": members, "snapshot_id": ""}),
        );
        assert_form::<SnapshotResponse<TypeConfig>>(&json!({"vote": vote}));
    }

    #[test]
    fn an_append_reply_takes_its_log_ids_from_the_request() {
        let mut request = append(3);
        let conflict = AppendError::Conflict {
            log_id: log_id(1, 4),
            hint: None,
        };
        let higher = AppendError::HigherVote(Vote::new(4, 101));
        for (released, result) in [
            (json!("Success"), Ok(Some(log_id(2, 6)))),
            (json!("Conflict"), Err(conflict)),
            (json!({"HigherVote": vote_json(4, false)}), Err(higher)),
        ] {
            let reply = AppendReply::from(result.clone());
            assert_eq!(json!(reply), released);
            assert_eq!(reply.into_result(&request).unwrap(), result);
        }
        request.prev_log_id = None;
        AppendReply::Conflict.into_result(&request).unwrap_err();
    }

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_previous_term() {
        let leader = Vote::new_committed(3, 102);
        for is_transfer in [true, false] {
            let released =
                json!({"vote": vote_json(4, false), "last_log_id": null, "leadership_transfer": is_transfer});
            let decode = |own_vote| vote_from_payload(&to_payload(&released).unwrap(), own_vote).unwrap();
            let request = decode(leader);
            assert_eq!(request.leadership_transfer_from, is_transfer.then_some(leader));
            let sent: Value = from_payload(&vote_to_payload(&request).unwrap()).unwrap();
            assert_eq!(sent, released);
            for other in [
                Vote::new_committed(2, 102),
                Vote::new_committed(4, 102),
                Vote::new(3, 102),
            ] {
                assert_eq!(decode(other).leadership_transfer_from, None);
            }
        }
    }

    proptest! {
        #[test]
        fn arbitrary_payloads_never_panic(
            mut bytes in proptest::collection::vec(any::<u8>(), 0..200), cut in 0usize..300,
        ) {
            let _ = append_from_payload(&bytes.clone().into());
            let mut whole = append_to_payload(&append(3)).unwrap().to_vec();
            whole.truncate(cut);
            whole.append(&mut bytes);
            let _ = append_from_payload(&whole.into());
        }
    }
}
