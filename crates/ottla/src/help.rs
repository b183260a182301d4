//! Groups the commands in `ottla --help`. clap has only one heading for subcommands.

use clap::Command;

const GROUPS: [(&str, &str); 7] = [
    (
        "Run a node",
        "dev init setup server config format format-quorum random-cluster-id",
    ),
    (
        "Topics and records",
        "topics produce consume find groups transactions schemas tables configs apply",
    ),
    (
        "Monitor and diagnose",
        "doctor top cluster clients client-metrics healthcheck dump-log",
    ),
    (
        "Operate a cluster",
        "brokers quorum partitions leaders balance features",
    ),
    ("Control access", "users tokens acls quotas policies certificates"),
    (
        "Copy and restore data",
        "mirror tier import export replay-journal give-up-journal",
    ),
    ("Set up this tool", "profiles login logout completions man-pages"),
];

/// Replaces the list of `root`'s subcommands with one list for each group.
pub(crate) fn with_groups(root: Command) -> Command {
    let sections = GROUPS.map(|(heading, names)| {
        let members = names.split(' ').filter_map(|name| {
            let about = root.find_subcommand(name)?.get_about()?;
            Some(Command::new(name).about(about.clone()))
        });
        let mut group = Command::new("group")
            .subcommands(members)
            .disable_help_subcommand(true)
            .help_template(format!("{heading}:\n{{subcommands}}"));
        group.render_help().to_string()
    });
    let sections = sections.join("\n");
    root.help_template(format!(
        "{{about}}\n\nUsage: {{usage}}\n\n{sections}\nOptions:\n{{options}}{{after-help}}"
    ))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Arguments;

    #[test]
    fn every_command_is_in_one_group() {
        let help = with_groups(Arguments::command()).render_help().to_string();
        assert!(help.contains("Run a node:\n  dev"), "{help}");
        for command in Arguments::command().get_subcommands() {
            let entries = help
                .lines()
                .filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
            let name = command.get_name();
            assert_eq!(entries.filter(|entry| *entry == name).count(), 1, "{name}");
        }
    }
}
