//! `ottla top`: the console's health, nodes, topics, groups and clients, live in a terminal.
//!
//! `poll` publishes a `Snapshot`, keys change the `ViewState`, and `screen` draws the two.

mod connection;
mod pages;
mod poll;
mod screen;
mod snapshot;
mod table;
mod terminal;
#[cfg(test)]
mod tests;
mod view;

use std::io::{IsTerminal, stdin, stdout};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use tokio::sync::watch;

use super::bootstrap::{BootstrapOptions, block_on};
use crate::printable::printable;
use connection::BrokerAddressesToTry;
use snapshot::ClusterSnapshot;
use terminal::{Terminal, TerminalEvent};
use view::ViewState;

/// The redraw interval. The screen shows the age of the data, which changes even without events.
const REDRAW: Duration = Duration::from_secs(1);

/// The arguments of `ottla top`.
#[derive(Debug, clap::Args)]
pub struct TopArgs {
    #[command(flatten)]
    bootstrap: BootstrapOptions,
    /// The refresh interval in seconds.
    // Brokers have no rates for looks that are more than a minute apart.
    #[arg(long, value_name = "SECONDS", default_value_t = 2)]
    #[arg(value_parser = |text: &str| crate::unit_options::seconds(text, 1..=30))]
    interval: u64,
}

impl TopArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let config = self.bootstrap.target().client_config()?;
        let addresses = self.bootstrap.addresses(&config)?;
        let mut brokers = BrokerAddressesToTry::new(config, addresses);
        ensure!(
            stdin().is_terminal() && stdout().is_terminal(),
            "top needs a terminal for its input and output (docker exec -it, ssh -t); in scripts, use \
             `ottla doctor --json` or `ottla topics list --output json`"
        );
        block_on(async {
            let connected = brokers.connection().await;
            connected.map_err(|why| anyhow!("{}; `ottla doctor` says what to do", printable(&why)))?;
            let (publisher, snapshots) = watch::channel(ClusterSnapshot::default());
            tokio::select! {
                never = poll::run(brokers, Duration::from_secs(self.interval), publisher) => match never {},
                ended = show(snapshots) => ended.context("cannot use the terminal"),
            }
        })?
    }
}

async fn show(mut snapshots: watch::Receiver<ClusterSnapshot>) -> std::io::Result<ExitCode> {
    let mut terminal = Terminal::open()?;
    let mut view = ViewState::default();
    loop {
        terminal
            .draw(|frame| screen::draw(frame, &snapshots.borrow_and_update(), &mut view, Instant::now()))?;
        tokio::select! {
            event = terminal.event() => match event {
                TerminalEvent::Key(key) => {
                    if view.press(key).is_break() {
                        return Ok(ExitCode::SUCCESS);
                    }
                }
                TerminalEvent::Resized => {}
                TerminalEvent::End(code) => return Ok(code),
            },
            _ = tokio::time::timeout(REDRAW, snapshots.changed()) => {}
        }
    }
}
