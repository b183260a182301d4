//! Reports how fast a link's lag shrinks while a command waits for it.

use std::time::{Duration, Instant};

use crate::admin::units;
use crate::printable::eprint_line;

/// The time between two lines.
const INTERVAL: Duration = Duration::from_secs(5);

/// The lag at the last line that was printed.
#[derive(Debug, Default)]
pub(super) struct LagProgress(Option<(Instant, i64)>);

impl LagProgress {
    /// Prints the lag, its rate and the time left, unless the last line is recent.
    pub(super) fn report(&mut self, lag: i64) {
        if lag > 0 && self.0.is_none_or(|(at, _)| at.elapsed() >= INTERVAL) {
            eprint_line!(
                "{}",
                describe(lag, self.0.map(|(at, earlier)| (at.elapsed(), earlier)))
            );
            self.0 = Some((Instant::now(), lag));
        }
    }
}

fn describe(lag: i64, earlier: Option<(Duration, i64)>) -> String {
    let left = format!("{} offsets to copy", units::count(lag.unsigned_abs()));
    match earlier {
        None => left,
        Some((_, earlier)) if earlier <= lag => format!("{left}; the lag is not shrinking"),
        Some((elapsed, earlier)) => {
            let rate = (earlier - lag) as f64 / elapsed.as_secs_f64();
            let time = units::duration(lag as f64 / rate);
            format!(
                "{left}; the lag shrinks by {} per second, about {time} left",
                units::count(rate as u64)
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate() {
        assert_eq!(
            describe(60_000, Some((INTERVAL, 70_000))),
            "60,000 offsets to copy; the lag shrinks by 2,000 per second, about 30 s left"
        );
        assert!(describe(5, Some((INTERVAL, 5))).ends_with("not shrinking"));
    }
}
