//! Reads passwords and derives SCRAM credentials from them.

use std::fs;
use std::io::{self, BufRead, IsTerminal, Write};
use std::num::NonZeroU32;
use std::path::Path;

use anyhow::{Context, ensure};
use rand::distr::{Alphanumeric, SampleString};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use security::Secret;
use security::scram::{ITERATIONS, ScramCredential, ScramMechanism};

use crate::printable::eprint_line;

/// Reads a password from the first line of `file`. Without a file, it prompts twice on a terminal, or else reads the
/// first line of standard input.
pub fn read(file: Option<&Path>, user: &str) -> anyhow::Result<Secret> {
    let password = if let Some(file) = file {
        let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        first_line(&text)
    } else if io::stdin().is_terminal() {
        let first = prompt_without_echo(&format!("Password for {user}: "))?;
        let again = prompt_without_echo("Once more: ")?;
        ensure!(first == again, "the passwords do not match");
        first
    } else {
        line()?
    };
    ensure!(!password.expose().is_empty(), "the password is empty");
    Ok(password)
}

/// A random password of letters and digits, which needs no quoting.
pub fn generate() -> Secret {
    Secret::new(Alphanumeric.sample_string(&mut rand::rng(), 32))
}

/// Prompts with terminal echo turned off.
fn prompt_without_echo(prompt: &str) -> anyhow::Result<Secret> {
    write!(io::stderr(), "{prompt}")?;
    io::stderr().flush()?;
    let terminal = io::stdin();
    let before = tcgetattr(&terminal).context("cannot prompt for a password on this terminal")?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&terminal, OptionalActions::Flush, &silent)
        .context("cannot prompt for a password on this terminal")?;
    let typed = line();
    tcsetattr(&terminal, OptionalActions::Now, &before).context("cannot turn terminal echo back on")?;
    eprint_line!("");
    typed
}

fn line() -> anyhow::Result<Secret> {
    let mut line = String::new();
    io::stdin()
        .lock()
        .read_line(&mut line)
        .context("cannot read a password from standard input")?;
    Ok(first_line(&line))
}

/// The first line of `text`, without its end and without the byte order mark that some editors write.
fn first_line(text: &str) -> Secret {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    Secret::new(
        text.split('\n')
            .next()
            .map_or("", |line| line.strip_suffix('\r').unwrap_or(line)),
    )
}

/// Derives a SCRAM credential with a new salt.
pub fn credential(
    mechanism: ScramMechanism,
    iterations: u32,
    password: &Secret,
) -> anyhow::Result<ScramCredential> {
    let salt: [u8; 16] = rand::random();
    credential_with(mechanism, salt.to_vec(), iterations, password)
}

/// Derives a SCRAM credential with the given salt.
pub fn credential_with(
    mechanism: ScramMechanism,
    salt: Vec<u8>,
    iterations: u32,
    password: &Secret,
) -> anyhow::Result<ScramCredential> {
    let iterations = checked(iterations)?;
    Ok(ScramCredential::from_password(
        mechanism,
        salt,
        iterations,
        password.expose(),
    ))
}

/// Validates the iteration count against the cluster's limits.
pub fn checked(iterations: u32) -> anyhow::Result<NonZeroU32> {
    let (least, limit) = (ITERATIONS.start(), ITERATIONS.end());
    ensure!(
        ITERATIONS.contains(&iterations),
        "{iterations} SCRAM iterations are outside the allowed range of {least} to {limit}"
    );
    NonZeroU32::new(iterations).context("0 iterations")
}

/// Parses a mechanism name, ignoring case.
pub fn mechanism(name: &str) -> anyhow::Result<ScramMechanism> {
    let mut known = ScramMechanism::ALL.into_iter();
    let found = known.find(|known| known.name().eq_ignore_ascii_case(name));
    let [one, other] = ScramMechanism::ALL.map(ScramMechanism::name);
    found.with_context(|| format!("{name:?} is not a SCRAM mechanism; expected {one} or {other}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_is_the_first_line_of_the_file() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("password");
        for (text, expected) in [
            ("a b\n", Some("a b")),
            ("ä\r\nmore", Some("ä")),
            ("\u{feff}a\r\n", Some("a")),
            ("\n", None),
            ("", None),
        ] {
            fs::write(&path, text).expect("written");
            let read = read(Some(&path), "alice").ok();
            assert_eq!(read.as_ref().map(Secret::expose), expected, "{text:?}");
        }
    }
}
