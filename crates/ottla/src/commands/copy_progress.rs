//! Reports the progress of an import or export on standard error.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use cli::printable::eprint_line;
use import::CopyProgress;
use indicatif::{HumanBytes, HumanDuration};

const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Runs `work`, and meanwhile prints how much of `total_bytes` it has processed. Lines suit both terminals and logs.
pub(super) fn with_progress<T>(total_bytes: u64, work: impl FnOnce(&CopyProgress) -> T) -> T {
    let (progress, started) = (&CopyProgress::default(), Instant::now());
    std::thread::scope(|scope| {
        let (_running, finished) = mpsc::channel::<()>();
        scope.spawn(move || {
            while finished.recv_timeout(REPORT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                eprint_line!("{}", describe(progress.bytes(), total_bytes, started.elapsed()));
            }
        });
        work(progress)
    })
}

fn describe(done: u64, total: u64, elapsed: Duration) -> String {
    let rate = (done as f64 / elapsed.as_secs_f64()) as u64;
    let left = match total.saturating_sub(done).checked_div(rate) {
        _ if done >= total => "finishing".to_owned(),
        Some(seconds) => format!("{} left", HumanDuration(Duration::from_secs(seconds))),
        None => "time left unknown".to_owned(),
    };
    format!(
        "{} of {}, {}/s, {left}",
        HumanBytes(done),
        HumanBytes(total),
        HumanBytes(rate)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_rate_and_the_time_left() {
        let line = |done: u64| describe(done << 20, 1 << 30, Duration::from_secs(8));
        assert_eq!(line(256), "256.00 MiB of 1.00 GiB, 32.00 MiB/s, 24 seconds left");
        assert!(line(0).ends_with("time left unknown"));
        assert!(line(1024).ends_with("finishing"));
    }
}
