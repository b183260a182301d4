//! The leases that this broker has granted to redrives, as the coordinator of their groups.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::grpc::v1::RelayLockRedriveRequest;
use tokio::time::Instant;

pub(crate) const LEASE: Duration = Duration::from_secs(20);

/// The holder and the end of each lease, by topic and partition.
#[derive(Debug, Default)]
pub struct RedriveLeases(Mutex<HashMap<(String, i32), (u64, Instant)>>);

impl RedriveLeases {
    /// Takes, renews or releases a lease. Returns whether no other redrive holds it.
    pub fn apply(&self, request: &RelayLockRedriveRequest, now: Instant) -> bool {
        let (mut leases, place) = (self.0.lock(), (request.topic.clone(), request.partition));
        leases.retain(|_, (_, until)| now < *until);
        if leases
            .get(&place)
            .is_some_and(|&(holder, _)| holder != request.holder)
        {
            return false;
        }
        if request.release {
            leases.remove(&place);
        } else {
            leases.insert(place, (request.holder, now + LEASE));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_has_one_holder_until_it_is_released_or_ends() {
        let (leases, now) = (RedriveLeases::default(), Instant::now());
        let ask = |holder, release, at| {
            leases.apply(
                &RelayLockRedriveRequest {
                    holder,
                    release,
                    ..RelayLockRedriveRequest::default()
                },
                at,
            )
        };
        assert!(ask(1, false, now) && !ask(2, false, now) && !ask(2, true, now));
        assert!(ask(1, false, now + LEASE / 2) && !ask(2, false, now + LEASE));
        assert!(
            ask(2, false, now + 2 * LEASE) && ask(2, true, now + 2 * LEASE) && ask(3, false, now + 2 * LEASE)
        );
    }
}
