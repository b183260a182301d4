//! Continuous changes of topic settings. The seed determines the keys, the values and their order.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use crate::{producer::Target, random::Random, schedule::CLOCK_HOURS, tool};

/// The range of the pause between two changes, in milliseconds.
const PAUSE: (u64, u64) = (100, 900);

const HOUR_MS: u64 = 3_600_000;
/// The possible values. None of them deletes or loses the run's records by itself.
const CHANGES: [(&str, &[&str]); 4] = [
    ("min.insync.replicas", &["1", "2"]),
    ("retention.ms", &["3600000", "7200000", "604800000"]),
    ("segment.ms", &["1000", "10000", "604800000"]),
    ("segment.bytes", &["1048576", "4194304"]),
];

/// Topic settings for runs with wrong clocks. A broker that trusts a clock that is hours ahead would delete everything,
/// and a clock that is behind does not cause records to be rejected.
pub(crate) fn for_wrong_clocks() -> [(&'static str, String); 2] {
    [
        ("retention.ms", HOUR_MS.to_string()),
        (
            "message.timestamp.after.max.ms",
            (2 * CLOCK_HOURS * HOUR_MS).to_string(),
        ),
    ]
}

/// Draws a random key and value.
fn change(random: &mut Random) -> (&'static str, &'static str) {
    // At least half of the changes are to `min.insync.replicas`, on which acknowledgements depend.
    let index = if random.one_in(2) {
        0
    } else {
        random.below(CHANGES.len() as u64)
    };
    let (key, values) = CHANGES[index as usize];
    (key, values[random.below(values.len() as u64) as usize])
}

/// Changes the topic's settings until stopped. Returns the number of changes that succeeded; some fail during
/// controller elections.
pub(crate) fn run(binary: &Path, target: &Target, seed: u64, stop: &AtomicBool) -> anyhow::Result<usize> {
    let mut random = Random::new(seed);
    let mut taken = 0;
    while !stop.load(Ordering::Relaxed) {
        let (key, value) = change(&mut random);
        let setting = format!("{key}={value}");
        let change = ["configs", "alter", "--topic", &target.topic, "--set", &setting];
        taken += usize::from(tool::run(binary, &target.bootstrap, &change, stop)?);
        std::thread::sleep(Duration::from_millis(random.between(PAUSE.0, PAUSE.1)));
    }
    Ok(taken)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn seeds_vary_every_setting() {
        let changes = |seed| -> Vec<_> {
            let mut random = Random::new(seed);
            (0..200).map(|_| change(&mut random)).collect()
        };
        assert_eq!(changes(1), changes(1));
        assert_ne!(changes(1), changes(2));
        let seen: BTreeSet<_> = changes(1).into_iter().collect();
        let all: usize = CHANGES.iter().map(|(_, values)| values.len()).sum();
        assert_eq!(seen.len(), all);
    }
}
