//! `ottla man-pages`: writes a manual page for every command.

use std::{fs, path::PathBuf, process::ExitCode};

use anyhow::Context;
use clap::CommandFactory;

/// Arguments of `ottla man-pages`.
#[derive(Debug, clap::Args)]
pub(crate) struct ManPagesArgs {
    /// The output directory, such as /usr/local/share/man/man1. It is created if missing.
    directory: PathBuf,
}

impl ManPagesArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        fs::create_dir_all(&self.directory)
            .and_then(|()| clap_mangen::generate_to(crate::Arguments::command(), &self.directory))
            .with_context(|| format!("cannot write manual pages to {}", self.directory.display()))?;
        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_commands_have_pages_with_their_options() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("man1");
        let page = directory.join("ottla-topics-create.1");
        assert_eq!(ManPagesArgs { directory }.run().unwrap(), ExitCode::SUCCESS);
        let page = fs::read_to_string(page).unwrap();
        assert!(page.contains(r"\-\-replication\-factor"), "{page}");
    }
}
