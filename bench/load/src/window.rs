//! The measurement window, and the CPU time that processes use during it.

use std::{
    io::{BufRead as _, Read as _},
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use anyhow::{Context, bail};

use crate::usage::{Group, Sample};

#[derive(Debug, clap::Args)]
pub(crate) struct Window {
    /// The warm-up time before the measurement window opens, in seconds.
    #[arg(long, default_value_t = 2.0)]
    warm_up_seconds: f64,
    #[arg(long)]
    seconds: f64,
    /// The processes whose CPU time is measured, as NAME=PID,PID,… May be repeated.
    #[arg(long = "pids")]
    pub(crate) processes: Vec<Group>,
}

/// What opens and closes the measurement window.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Edges {
    /// The window opens and closes after fixed times.
    Timed,
    /// A line on standard input opens the window, and the end of the input closes it.
    FromStdin,
}

impl Window {
    pub(crate) fn warm_up(&self) -> anyhow::Result<Duration> {
        Duration::try_from_secs_f64(self.warm_up_seconds).context("--warm-up-seconds")
    }

    pub(crate) fn length(&self) -> anyhow::Result<Duration> {
        Duration::try_from_secs_f64(self.seconds).context("--seconds")
    }

    /// Waits for the measurement window to open and close, reflects that in `open`, and samples CPU time at both ends.
    pub(crate) fn observe(&self, edges: Edges, open: &AtomicBool) -> anyhow::Result<(Sample, Sample)> {
        let (warm_up, length) = (self.warm_up()?, self.length()?);
        thread::sleep(warm_up);
        let told = match edges {
            Edges::Timed => None,
            Edges::FromStdin => Some(listen()),
        };
        if let Some(told) = &told
            && told.recv_timeout(length).is_err()
        {
            bail!("nobody opened the window within {} s", length.as_secs());
        }
        let before = Sample::take(&self.processes)?;
        open.store(true, Ordering::Relaxed);
        match told {
            None => thread::sleep(length),
            Some(told) => {
                if told.recv_timeout(length) == Err(RecvTimeoutError::Timeout) {
                    bail!("nobody closed the window within {} s", length.as_secs());
                }
            }
        }
        open.store(false, Ordering::Relaxed);
        Ok((before, Sample::take(&self.processes)?))
    }
}

/// Returns a channel that receives one message for the first line of standard input, and closes at the end of the
/// input.
fn listen() -> mpsc::Receiver<()> {
    let (tell, told) = mpsc::channel();
    thread::spawn(move || {
        let mut input = std::io::stdin().lock();
        if input.read_line(&mut String::new()).is_ok_and(|bytes| bytes > 0) && tell.send(()).is_ok() {
            // Further input is ignored.
            let _ = input.read_to_end(&mut Vec::new());
        }
    });
    told
}
