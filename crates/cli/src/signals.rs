//! SIGTERM and SIGINT: the first starts a graceful shutdown, and the second exits immediately.

use anyhow::Context;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// The exit code after a second signal, which shells use for termination by SIGTERM.
const FORCED_EXIT_CODE: i32 = 128 + 15;

/// Listens for SIGTERM and SIGINT, and returns a token that the first signal cancels.
pub fn watch() -> anyhow::Result<CancellationToken> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    let ending = CancellationToken::new();
    let first = ending.clone();
    tokio::spawn(async move {
        for reported_before in [false, true] {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            if reported_before {
                tracing::warn!("received a second termination signal; exiting immediately");
                std::process::exit(FORCED_EXIT_CODE);
            }
            tracing::info!("received a termination signal; shutting down");
            first.cancel();
        }
    });
    Ok(ending)
}
