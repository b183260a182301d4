//! `ottla completions`: prints a shell completion script.

use std::process::ExitCode;

use clap::CommandFactory;
use clap_complete::{Shell, generate};

/// Arguments of `ottla completions`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  ottla completions bash > /etc/bash_completion.d/ottla
  ottla completions zsh > \"${fpath[1]}/_ottla\"
  ottla completions fish > ~/.config/fish/completions/ottla.fish")]
pub(crate) struct CompletionsArgs {
    /// The shell to generate the script for.
    shell: Shell,
}

impl CompletionsArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        // Into memory first: the generator panics where its output ends early, as in `| head`.
        let mut script = Vec::new();
        generate(self.shell, &mut crate::Arguments::command(), "ottla", &mut script);
        if self.shell == Shell::Bash {
            script.extend(include_bytes!("completions.bash"));
        }
        cli::standard_output::write_document(&script)?;
        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completions_list_every_command_for_every_shell() {
        let mut arguments = crate::Arguments::command();
        let names: Vec<String> = arguments
            .get_subcommands()
            .map(|command| command.get_name().to_owned())
            .collect();
        assert!(names.iter().any(|name| name == "dump-log"), "{names:?}");
        for shell in [
            Shell::Bash,
            Shell::Elvish,
            Shell::Fish,
            Shell::PowerShell,
            Shell::Zsh,
        ] {
            let mut script = Vec::new();
            generate(shell, &mut arguments, "ottla", &mut script);
            let script = String::from_utf8(script).expect("scripts are text");
            for name in &names {
                assert!(script.contains(name), "{shell} does not learn {name}");
            }
        }
    }
}
