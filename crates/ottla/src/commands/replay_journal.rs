//! `ottla replay-journal`: returns a kept journal's records to the partitions of a stopped broker.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use cli::printable::{eprint_line, print_line};
use storage::{KeptJournalReplay, replay_kept_journals};

/// Append the records of a kept journal to a stopped broker's partitions.
/// The exit code is 1 if a partition may still lack some of them.
#[derive(Debug, clap::Args)]
pub(crate) struct ReplayJournalArgs {
    /// The partitions' directories, in their log directory.
    #[arg(required = true)]
    directories: Vec<PathBuf>,
}

impl ReplayJournalArgs {
    pub(crate) fn run(self) -> ExitCode {
        let mut code = ExitCode::SUCCESS;
        for directory in &self.directories {
            let is_complete = match replay_kept_journals(directory) {
                Ok(replay) => report(directory, replay),
                Err(error) => {
                    // Its text already names the directory and the cause.
                    eprint_line!("ottla: {error}");
                    false
                }
            };
            if !is_complete {
                code = ExitCode::FAILURE;
            }
        }
        code
    }
}

/// Prints the result, and returns whether the partition now has all its journaled records.
fn report(directory: &Path, replay: KeptJournalReplay) -> bool {
    let KeptJournalReplay {
        start,
        end,
        unplaced_batches,
        mut problems,
    } = replay;
    let name = directory.display();
    if start < end {
        print_line!("{name}: appended the offsets {start} up to {end}.");
    } else {
        print_line!("{name}: appended nothing.");
    }
    if unplaced_batches > 0 {
        problems.push(format!(
            "{unplaced_batches} batches do not continue the partition. Read them with `ottla dump-log`, and produce \
             them again if you need them."
        ));
    }
    for problem in &problems {
        eprint_line!("ottla: {name}: {problem}");
    }
    problems.is_empty()
}
