//! `ottla replay-journal`: returns a kept journal's records to the partitions of a stopped broker.

use std::{path::PathBuf, process::ExitCode};

use storage::{KeptJournalReplay, replay_kept_journals};

/// Append the records of a kept journal to a stopped broker's partitions.
/// The exit code is 1 if some records do not continue their partition.
#[derive(Debug, clap::Args)]
pub(crate) struct ReplayJournalArgs {
    /// The partitions' directories, next to the journal's files.
    #[arg(required = true)]
    directories: Vec<PathBuf>,
}

impl ReplayJournalArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let mut code = ExitCode::SUCCESS;
        for directory in &self.directories {
            // Its text already names the directory and the cause.
            let KeptJournalReplay {
                start,
                end,
                unplaced_batches,
            } = replay_kept_journals(directory).map_err(anyhow::Error::msg)?;
            let name = directory.display();
            if start < end {
                println!("{name}: appended the offsets {start} up to {end}.");
            } else {
                println!("{name}: no kept journal has a batch that continues this partition.");
            }
            if unplaced_batches > 0 {
                code = ExitCode::FAILURE;
                println!(
                    "{name}: {unplaced_batches} batches do not continue the partition. Put back \
                     any missing journal files, or read the batches with `ottla dump-log` and produce them again."
                );
            }
        }
        Ok(code)
    }
}
