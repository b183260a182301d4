//! Identifies the sender of a heartbeat as a new member, an existing member or a returning static member.

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use protocol::ErrorCode;

use super::{ConsumerGroup, error::ConsumerGroupError};
use crate::group::{
    assignor::Assignment,
    ids::{GroupEpoch, MemberId},
    records::CurrentAssignment,
};

/// How a request's sender relates to the group: as a new member, an existing member, or the replacement of a static
/// member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum JoiningMemberKind {
    /// The sender is a new member.
    New,
    /// The sender is an existing member.
    Existing,
    /// The sender replaces this static member, which has the same instance id.
    Replaces(MemberId),
}

/// The member id and instance id in a classic protocol request.
pub(super) struct ClassicMemberIdentity<'a> {
    pub(super) member: &'a str,
    pub(super) instance: Option<&'a str>,
}

impl ConsumerGroup {
    /// Determines whether a heartbeat's sender is a new member, an existing member or the replacement of a static
    /// member.
    pub(super) fn slot_of(
        &self,
        id: &MemberId,
        body: &ConsumerGroupHeartbeatRequest,
        owned: Option<&Assignment>,
    ) -> Result<JoiningMemberKind, ConsumerGroupError> {
        let epoch = GroupEpoch(body.member_epoch);
        let Some(instance) = body.instance_id.as_deref() else {
            return self.own_slot(id, epoch, owned);
        };
        match self.store.static_member(instance) {
            Some(holder) if holder != id && epoch == GroupEpoch::JOINING && self.has_member(id.as_str()) => {
                Err(ConsumerGroupError::new(
                    ErrorCode::InvalidRequest,
                    format!(
                        "Member {id} cannot take instance id {instance}, which belongs to member {holder}."
                    ),
                ))
            }
            Some(holder) if epoch == GroupEpoch::JOINING => {
                let uses_classic_protocol = self
                    .store
                    .subscription(holder.as_str())
                    .is_some_and(|holder| holder.classic.is_some());
                let has_left_temporarily =
                    self.store.current(holder.as_str()).epoch == GroupEpoch::STATIC_LEAVING;
                if uses_classic_protocol || has_left_temporarily {
                    Ok(JoiningMemberKind::Replaces(holder.clone()))
                } else if holder == id {
                    // The response to its join was lost, or it was fenced and is rejoining.
                    Ok(JoiningMemberKind::Existing)
                } else {
                    Err(ConsumerGroupError::new(
                        ErrorCode::UnreleasedInstanceId,
                        format!(
                            "Instance id {instance} is still in use by member {holder}, which must leave first."
                        ),
                    ))
                }
            }
            Some(holder) if holder != id => Err(ConsumerGroupError::fenced_instance(instance)),
            None if epoch != GroupEpoch::JOINING => Err(ConsumerGroupError::new(
                ErrorCode::UnknownMemberId,
                format!("The group has no member with instance id {instance}."),
            )),
            Some(_) | None => self.own_slot(id, epoch, owned),
        }
    }

    fn own_slot(
        &self,
        id: &MemberId,
        epoch: GroupEpoch,
        owned: Option<&Assignment>,
    ) -> Result<JoiningMemberKind, ConsumerGroupError> {
        if self.has_member(id.as_str()) {
            // A joining member has abandoned all its partitions, whatever its recorded epoch. It may have been fenced,
            // and need not wait for its own session to expire (KAFKA-19233).
            if epoch == GroupEpoch::JOINING {
                return Ok(JoiningMemberKind::Existing);
            }
            check_epoch(&self.store.current(id.as_str()), epoch, owned)?;
            Ok(JoiningMemberKind::Existing)
        } else if epoch == GroupEpoch::JOINING {
            Ok(JoiningMemberKind::New)
        } else {
            Err(ConsumerGroupError::unknown_member(id.as_str()))
        }
    }

    /// Looks up the member that sent a classic protocol request. Fails if it is unknown or fenced.
    pub(super) fn named(&self, named: &ClassicMemberIdentity<'_>) -> Result<MemberId, ConsumerGroupError> {
        let unknown = || ConsumerGroupError::unknown_member(named.member);
        if let Some(instance) = named.instance {
            let holder = self.store.static_member(instance).ok_or_else(unknown)?;
            if holder.as_str() != named.member {
                return Err(ConsumerGroupError::fenced_instance(instance));
            }
        }
        if self.has_member(named.member) {
            Ok(MemberId::from(named.member))
        } else {
            Err(unknown())
        }
    }
}

/// Validates a member's epoch. It must be the current epoch, or the previous one because the response with the new
/// epoch may have been lost. In that case the member must own only partitions that are assigned to it.
fn check_epoch(
    current: &CurrentAssignment,
    received: GroupEpoch,
    owned: Option<&Assignment>,
) -> Result<(), ConsumerGroupError> {
    let owns_its_own = || {
        owned.is_some_and(|owned| {
            owned.iter().all(|(topic, partitions)| {
                current
                    .assigned
                    .get(topic)
                    .is_some_and(|assigned| partitions.is_subset(assigned))
            })
        })
    };
    let comes_from_before = received < current.epoch && received == current.previous_epoch;
    if received == current.epoch || comes_from_before && owns_its_own() {
        return Ok(());
    }
    Err(ConsumerGroupError::new(
        ErrorCode::FencedMemberEpoch,
        format!(
            "The member sent epoch {received}, but its epoch is {}. It must abandon all its partitions and rejoin.",
            current.epoch
        ),
    ))
}
