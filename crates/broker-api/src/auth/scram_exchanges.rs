//! SCRAM exchanges over HTTP that wait for the client's proof.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long a client has to send its SCRAM proof after it has received the challenge.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of pending exchanges, since anybody can begin one. At this limit, the oldest is dropped.
const CAPACITY: usize = 4096;

/// The pending SCRAM exchanges, by id. The high half of an id orders the exchanges by age, and the low half is random.
#[derive(Debug)]
pub(super) struct ScramExchanges<T> {
    pending: BTreeMap<u128, (Instant, T)>,
    begun: u64,
}

impl<T> ScramExchanges<T> {
    pub(super) const fn new() -> Self {
        Self {
            pending: BTreeMap::new(),
            begun: 0,
        }
    }

    /// Stores an exchange, and returns its id.
    pub(super) fn insert(&mut self, exchange: T, random: u64, now: Instant) -> String {
        while let Some((_, (deadline, _))) = self.pending.first_key_value()
            && (*deadline <= now || self.pending.len() >= CAPACITY)
        {
            self.pending.pop_first();
        }
        self.begun += 1;
        let id = u128::from(self.begun) << 64 | u128::from(random);
        self.pending.insert(id, (now + TIMEOUT, exchange));
        format!("{id:x}")
    }

    /// Removes the exchange, so that a proof cannot be replayed.
    pub(super) fn take(&mut self, id: &str, now: Instant) -> Option<T> {
        let (deadline, exchange) = self.pending.remove(&u128::from_str_radix(id, 16).ok()?)?;
        (now < deadline).then_some(exchange)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exchanges_are_used_once_expire_and_are_bounded() {
        let (mut exchanges, now) = (ScramExchanges::new(), Instant::now());
        let ids: Vec<String> = (0..=CAPACITY).map(|at| exchanges.insert(at, 7, now)).collect();
        assert_eq!(exchanges.take(&ids[0], now), None);
        assert_eq!(exchanges.take(&ids[1], now), Some(1));
        assert_eq!(exchanges.take(&ids[1], now), None);
        assert_eq!(exchanges.take(&ids[2], now + TIMEOUT), None);
    }
}
