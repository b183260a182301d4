//! Proposes entries for the metadata log and reports their outcome.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use prost::Message;
use protocol::grpc::v1::MetadataEntry;
use protocol::{LeaderEpoch, wall_ms};

use super::node::{LogPosition, RaftNode};
use super::state_machine::position;
use super::types::{MetadataLogCommand, Responder, TypeConfig};

/// Why a proposal was not applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProposalError {
    /// The proposal was not appended, because this controller is not the leader.
    NotLeader,
    /// Leadership was lost while it was in flight. It may or may not be committed.
    Unknown,
}

/// A proposal in flight: resolves when its entry is applied here.
pub(crate) struct Proposal {
    result: Option<openraft::alias::OneshotReceiverOf<TypeConfig, ClientWriteResult<TypeConfig>>>,
}

impl Future for Proposal {
    type Output = Result<LogPosition, ProposalError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(result) = &mut self.result else {
            return Poll::Ready(Err(ProposalError::NotLeader));
        };
        Pin::new(result).poll(cx).map(|result| match result {
            Ok(Ok(written)) => match position(written.log_id) {
                Ok((offset, epoch)) => Ok(LogPosition { offset, epoch }),
                Err(_) => Err(ProposalError::Unknown),
            },
            Ok(Err(ClientWriteError::ForwardToLeader(_))) => Err(ProposalError::NotLeader),
            Ok(Err(_)) | Err(_) => Err(ProposalError::Unknown),
        })
    }
}

impl RaftNode {
    /// Proposes an entry, if this controller leads in exactly this term. Proposals reach the log in the
    /// order of these calls.
    pub(crate) async fn propose(&self, epoch: LeaderEpoch, entry: &MetadataEntry) -> Proposal {
        let command = MetadataLogCommand {
            timestamp_ms: wall_ms(),
            entry: Bytes::from(entry.encode_to_vec()),
        };
        let term = epoch.get() as u64;
        let (responder, result) = Responder::complete_only();
        let leader = openraft::alias::CommittedLeaderIdOf::<TypeConfig>::new(term);
        let sent = self
            .raft
            .write(command)
            .with_leader(leader)
            .responder(responder)
            .await;
        Proposal {
            result: sent.is_ok().then_some(result),
        }
    }
}
