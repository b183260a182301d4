//! Checks that every command's help has an example, and that the real parser accepts it.

use clap::{CommandFactory, Parser};

use crate::Arguments;

/// Checks the examples of `command`, which `path` invokes, and of every visible command below it.
fn check_examples(command: &clap::Command, path: &[&str]) {
    for subcommand in command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set())
    {
        let mut path = path.to_vec();
        path.push(subcommand.get_name());
        check_examples(subcommand, &path);
    }
    let help = command.get_after_help().map_or_default(ToString::to_string);
    let examples: Vec<&str> = help.lines().filter(|line| line.starts_with("  ottla ")).collect();
    assert!(!examples.is_empty(), "the help of {path:?} has no example");
    for example in examples {
        // A redirection is handled by the shell and never reaches the parser.
        let words: Vec<&str> = example
            .split_whitespace()
            .take_while(|word| !["<", ">"].contains(word))
            .collect();
        assert!(
            words.starts_with(path),
            "{example:?} is not an example of {path:?}"
        );
        if let Err(error) = Arguments::try_parse_from(words) {
            panic!("{example:?} does not parse: {error}");
        }
    }
}

#[test]
fn every_command_has_an_example_that_parses() {
    check_examples(&Arguments::command(), &["ottla"]);
}
