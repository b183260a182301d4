//! Process metrics: start time, CPU time, memory, open files and panics. They are read on each scrape.
//!
//! The names are those of Prometheus' process collector with the prefix `ottla_`, so that alert rules need no job name
//! to tell them from other programs' metrics.

use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::MetricFamily;
use crate::os::{open_descriptors, resident_bytes};

static STARTED: LazyLock<SystemTime> = LazyLock::new(SystemTime::now);

/// Records the time of the first call as the process start time.
pub(super) fn record_start_time() {
    LazyLock::force(&STARTED);
}

/// Renders the metrics in Prometheus' text format, omitting any that the system does not report. Blocking.
pub(super) fn render() -> String {
    let mut text = String::new();
    let mut add = |family: MetricFamily, value: Option<f64>| {
        if let Some(value) = value {
            family.write(&mut text, [("", value)]);
        }
    };
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    add(
        MetricFamily::gauge(
            "ottla_process_start_time_seconds",
            "Process start time in seconds since the Unix epoch",
        ),
        STARTED
            .duration_since(UNIX_EPOCH)
            .ok()
            .map(|since| since.as_secs_f64()),
    );
    add(
        MetricFamily::counter("ottla_process_cpu_seconds_total", "User and system CPU time"),
        Some(cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9),
    );
    add(
        MetricFamily::gauge(
            "ottla_process_resident_memory_bytes",
            "Resident memory, without the page cache",
        ),
        resident_bytes().map(|bytes| bytes as f64),
    );
    add(
        MetricFamily::gauge("ottla_process_open_fds", "Open file descriptors"),
        open_descriptors().map(|count| count as f64),
    );
    add(
        MetricFamily::gauge("ottla_process_max_fds", "Limit on open file descriptors"),
        getrlimit(Resource::Nofile).current.map(|limit| limit as f64),
    );
    add(
        MetricFamily::counter(
            "ottla_process_panics_total",
            "Panics, including those that stopped this node in the hour before its start",
        ),
        Some(supervision::panic_count() as f64),
    );
    add(
        MetricFamily::gauge(
            "ottla_process_recent_panics",
            "Different panics of the last hour, and older ones whose task still does not run",
        ),
        Some(supervision::current_panics().len() as f64),
    );
    text
}
