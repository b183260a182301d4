//! Derives the voters of a new quorum from `controller.quorum.bootstrap.servers`, which has addresses but no ids.
//!
//! The list usually names only some controllers of an existing quorum, so it bootstraps a quorum only under strict
//! conditions: every address responds, each is a different blank controller, and this controller is one of them. The
//! rules of [`bootstrap`](super::bootstrap) then apply, so all of them must have derived the same voters.

use std::collections::BTreeMap;
use std::net::TcpListener;

use protocol::{BrokerId, DirectoryId};

use super::bootstrap::{BootstrapWaitReason, VoterProbeResponse, existing_quorum};

/// The result of probing one bootstrap server.
#[derive(Clone, Debug)]
pub(super) struct BootstrapServerProbeResult {
    pub(super) address: String,
    /// The node that responded and its response, or why there is none.
    pub(super) result: Result<(BrokerId, VoterProbeResponse), String>,
}

/// Fails if a bootstrap server already belongs to a quorum.
pub(super) fn check_no_quorum(
    own: BrokerId,
    directory: DirectoryId,
    probes: &[BootstrapServerProbeResult],
) -> Result<(), BootstrapWaitReason> {
    let responses = probes.iter().filter_map(|probe| probe.result.clone().ok());
    let others = responses.filter(|(id, _)| *id != own).collect();
    existing_quorum(own, directory, &others).map_or(Ok(()), Err)
}

/// Fails unless every bootstrap server other than `own_address` reports that it has no metadata log. A server that does
/// not respond may have the quorum's log.
pub(super) fn check_all_blank(
    own_address: &str,
    probes: &[BootstrapServerProbeResult],
) -> Result<(), BootstrapWaitReason> {
    for BootstrapServerProbeResult { address, result } in
        probes.iter().filter(|probe| probe.address != own_address)
    {
        let reason = match result {
            Ok((_, VoterProbeResponse::HelloReceived(_, status))) if !status.has_log => continue,
            Ok((id, _)) => {
                format!("node {id} does not report that it is a controller with an empty metadata log")
            }
            Err(reason) => reason.clone(),
        };
        let address = address.clone();
        return Err(BootstrapWaitReason::BootstrapServer { address, reason });
    }
    Ok(())
}

/// Returns the bootstrap servers as the initial voters, with their addresses, if they can bootstrap a quorum that
/// includes the controller `own`.
pub(super) fn voters(
    own: BrokerId,
    probes: &[BootstrapServerProbeResult],
) -> Result<BTreeMap<BrokerId, String>, BootstrapWaitReason> {
    let mut voters = BTreeMap::new();
    for BootstrapServerProbeResult { address, result } in probes {
        let unusable = |reason: String| BootstrapWaitReason::BootstrapServer {
            address: address.clone(),
            reason,
        };
        let (id, _) = result.as_ref().map_err(|reason| unusable(reason.clone()))?;
        if let Some(other) = voters.insert(*id, address.clone()) {
            return Err(unusable(format!("controller {id} also responds at {other}")));
        }
    }
    if voters.contains_key(&own) {
        Ok(voters)
    } else {
        Err(BootstrapWaitReason::NoList(own))
    }
}

/// Whether every address of the host belongs to this machine. Behind a load balancer, or a host name that all
/// controllers share, each controller could otherwise reach itself and bootstrap a separate quorum.
pub(super) async fn is_only_this_machine(address: &str) -> bool {
    let resolved = tokio::net::lookup_host(address).await;
    resolved.is_ok_and(|mut all| {
        all.all(|one| one.ip().is_loopback() || TcpListener::bind((one.ip(), 0)).is_ok())
    })
}

#[cfg(test)]
mod tests {
    use super::super::bootstrap::QuorumStatus;
    use super::*;

    const OWN: BrokerId = BrokerId(1);

    fn probe(address: &str, id: i32, has_log: bool) -> BootstrapServerProbeResult {
        let status = QuorumStatus {
            has_log,
            voters: [(OWN, Some(DirectoryId::random()))].into(),
            joining: BTreeMap::new(),
            voters_offset: 0,
            removed: false,
        };
        let response = VoterProbeResponse::HelloReceived(DirectoryId::random(), status);
        BootstrapServerProbeResult {
            address: address.to_owned(),
            result: Ok((BrokerId(id), response)),
        }
    }

    fn silent(address: &str) -> BootstrapServerProbeResult {
        BootstrapServerProbeResult {
            address: address.to_owned(),
            result: Err("no response".to_owned()),
        }
    }

    #[test]
    fn voters_need_a_different_controller_at_every_address_including_this_one() {
        let (a, b) = (probe("a:1", 1, false), probe("b:1", 2, false));
        let found = voters(OWN, &[a.clone(), b.clone()]).expect("all respond");
        assert_eq!(
            found,
            [(OWN, "a:1".to_owned()), (BrokerId(2), "b:1".to_owned())].into()
        );
        for third in [silent("c:1"), probe("c:1", 2, false)] {
            let reason = voters(OWN, &[a.clone(), b.clone(), third]).expect_err("incomplete");
            assert!(reason.to_string().contains("c:1"), "{reason}");
        }
        assert_eq!(voters(OWN, &[b]), Err(BootstrapWaitReason::NoList(OWN)));
    }

    #[test]
    fn one_server_with_a_log_prevents_a_new_quorum() {
        let mut probes = vec![probe("a:1", 1, false), silent("b:1")];
        assert_eq!(check_no_quorum(OWN, DirectoryId::random(), &probes), Ok(()));
        probes.push(probe("c:1", 3, true));
        let reason = check_no_quorum(OWN, DirectoryId::random(), &probes);
        assert!(
            matches!(reason, Err(BootstrapWaitReason::OtherDirectory { .. })),
            "{reason:?}"
        );
    }

    #[tokio::test]
    async fn a_remote_address_is_not_treated_as_local() {
        assert!(is_only_this_machine("localhost:1").await);
        // Reserved for documentation. It is only bound, never contacted.
        assert!(!is_only_this_machine("192.0.2.1:1").await);
    }
}
