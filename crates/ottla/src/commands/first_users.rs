//! Parses a cluster's initial users in Kafka's syntax: `SCRAM-SHA-256=[name=admin,password=secret]`.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::builder::{StringValueParser, TypedValueParser};
use controller::first_credentials::InitialScramCredentials;
use security::Secret;
use security::scram::{ITERATIONS, ScramCredential, ScramMechanism};

use cli::passwords;
use cli::printable::eprint_line;

/// One user with a credential.
#[derive(Debug, PartialEq)]
struct InitialScramUser {
    name: String,
    mechanism: ScramMechanism,
    credential: ScramCredential,
}

/// The users that a cluster is bootstrapped with.
#[derive(Debug, clap::Args)]
pub(super) struct InitialScramUsers {
    /// An initial SCRAM user for a new cluster, as SCRAM-SHA-256=[name=admin,password=SECRET], or with salt,
    /// saltedpassword and iterations. Use the same value on all controllers: the one that bootstraps the cluster writes
    /// its users to the metadata.
    #[arg(long, short = 'S', value_name = "MECHANISM=[...]", value_parser = StringValueParser::new().map(Secret::new))]
    add_scram: Vec<Secret>,
}

#[cfg(test)]
impl InitialScramUsers {
    pub(super) fn of<const N: usize>(arguments: [&str; N]) -> Self {
        Self {
            add_scram: arguments.map(Secret::new).to_vec(),
        }
    }
}

impl InitialScramUsers {
    /// The SCRAM credentials of the `--add-scram` users, to be stored in the controller's directory. `None` if no user
    /// is given. Errors never contain secrets.
    pub(super) fn credentials(&self) -> anyhow::Result<Option<InitialScramCredentials>> {
        let arguments = self.add_scram.iter().map(Secret::expose);
        let users: Vec<_> = arguments.map(first_user).collect::<anyhow::Result<_>>()?;
        for (i, user) in users.iter().enumerate() {
            let same =
                |other: &InitialScramUser| (&other.name, other.mechanism) == (&user.name, user.mechanism);
            let name = user.mechanism.name();
            ensure!(
                !users[..i].iter().any(same),
                "--add-scram gives {:?} two passwords for {name}",
                user.name
            );
        }
        let credentials = users
            .iter()
            .map(|user| (user.name.as_str(), user.mechanism, &user.credential));
        Ok((!users.is_empty()).then(|| InitialScramCredentials::new(credentials)))
    }
}

/// The credentials of the users that a container's variables define, or `None` if there are none.
pub(super) fn credentials_of(
    users: &[crate::config::InitialUser],
) -> anyhow::Result<Option<InitialScramCredentials>> {
    let mut credentials = Vec::new();
    for user in users {
        let mechanism = passwords::mechanism(&user.mechanism)?;
        let credential = passwords::credential(mechanism, *ITERATIONS.start(), &user.password)?;
        credentials.push((user.name.as_str(), mechanism, credential));
    }
    let credentials = credentials
        .iter()
        .map(|(name, mechanism, credential)| (*name, *mechanism, credential));
    Ok((!users.is_empty()).then(|| InitialScramCredentials::new(credentials)))
}

/// Reports that `--add-scram` was ignored for a directory that was formatted before. This is not an error, because
/// containers run the same `format --ignore-formatted` command before every start.
pub(super) fn warn_not_added(dir: &std::path::Path) {
    eprint_line!(
        "ottla: --add-scram has no effect on {}, which is already formatted: no user was added or changed. Use `ottla \
         users set-password`. If no administrator can log in, see docs/locked-out.md",
        dir.display()
    );
}

fn first_user(argument: &str) -> anyhow::Result<InitialScramUser> {
    let expected = "--add-scram expects SCRAM-SHA-256=[name=NAME,password=PASSWORD]";
    let (mechanism, settings) = argument.trim().split_once('=').context(expected)?;
    let mechanism = passwords::mechanism(mechanism)?;
    let settings = settings
        .strip_prefix('[')
        .and_then(|settings| settings.strip_suffix(']'));
    let mut settings = parse(settings.context(expected)?).context(expected)?;
    let mut take = |key: &str| settings.remove(key).filter(|value| !value.is_empty());
    let name = take("name").context("--add-scram needs a name")?;
    let base64 = |key: &str, value: String| {
        let bytes = STANDARD.decode(value);
        bytes.map_err(|_| anyhow::anyhow!("{key} of {name:?} in --add-scram is not base64"))
    };
    let iterations = match take("iterations") {
        None => *ITERATIONS.start(),
        Some(text) => text
            .parse()
            .with_context(|| format!("iterations={text} in --add-scram"))?,
    };
    passwords::checked(iterations)?;
    let salt = take("salt").map(|salt| base64("salt", salt)).transpose()?;
    let credential = match (take("password").map(Secret::new), take("saltedpassword")) {
        (Some(password), None) => match salt {
            Some(salt) => passwords::credential_with(mechanism, salt, iterations, &password)?,
            None => passwords::credential(mechanism, iterations, &password)?,
        },
        (None, Some(salted)) => {
            let salted = base64("saltedpassword", salted)?;
            let salt = salt.with_context(|| format!("saltedpassword of {name:?} needs the salt"))?;
            let (found, expected) = (salted.len(), mechanism.key_len());
            ensure!(
                found == expected,
                "saltedpassword of {name:?} has {found} bytes, not {expected}"
            );
            ScramCredential::from_salted_password(mechanism, salt, iterations, &salted)
        }
        _ => bail!("--add-scram needs either password or saltedpassword for {name:?}"),
    };
    if let Some(unknown) = settings.keys().next() {
        bail!(
            "{unknown:?} is not an option of --add-scram; expected name, password, salt, saltedpassword or \
         iterations"
        );
    }
    Ok(InitialScramUser {
        name,
        mechanism,
        credential,
    })
}

/// Parses a list such as `key=value,key="value, with commas"`. Returns `None` if the text is malformed or has a
/// duplicate key.
fn parse(text: &str) -> Option<BTreeMap<String, String>> {
    let mut settings = BTreeMap::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (key, value) = rest.split_once('=')?;
        let (value, left) = match value.strip_prefix('"') {
            Some(quoted) => {
                let (value, left) = quoted.split_once('"')?;
                (
                    value,
                    if left.is_empty() {
                        left
                    } else {
                        left.strip_prefix(',')?
                    },
                )
            }
            None => value.split_once(',').unwrap_or((value, "")),
        };
        if settings.insert(key.trim().to_owned(), value.to_owned()).is_some() {
            return None;
        }
        rest = left;
    }
    Some(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_parsed_in_kafka_syntax() {
        let user = first_user("SCRAM-SHA-256=[name=admin,password=a=b]").expect("well formed");
        assert_eq!((user.name.as_str(), user.credential.iterations), ("admin", 4096));
        assert!(user.credential.is_of(ScramMechanism::Sha256, "a=b"));
        let quoted = "SCRAM-SHA-512=[name=\"a,b\",iterations=8192,password=\"c,d\"]";
        let quoted = first_user(quoted).expect("quoted");
        assert_eq!(
            (quoted.name.as_str(), quoted.credential.iterations),
            ("a,b", 8192)
        );
        assert!(quoted.credential.is_of(ScramMechanism::Sha512, "c,d"));

        let salted = security::scram::salted_password(
            ScramMechanism::Sha256,
            "secret",
            b"salt",
            passwords::checked(4096).expect("enough"),
        );
        let argument = format!(
            "SCRAM-SHA-256=[name=admin,salt={},saltedpassword={}]",
            STANDARD.encode("salt"),
            STANDARD.encode(salted)
        );
        let user = first_user(&argument).expect("salted");
        assert!(user.credential.is_of(ScramMechanism::Sha256, "secret"));
    }

    #[test]
    fn errors_omit_the_password() {
        for wrong in [
            "admin:Geheim",
            "PLAIN=[name=admin,password=Geheim]",
            "SCRAM-SHA-256=name=admin,password=Geheim",
            "SCRAM-SHA-256=[password=Geheim]",
            "SCRAM-SHA-256=[name=admin]",
            "SCRAM-SHA-256=[name=admin,password=Geheim,Geheim]",
            "SCRAM-SHA-256=[name=admin,password=Geheim,saltedpassword=Geheim]",
            "SCRAM-SHA-256=[name=admin,saltedpassword=Geheim!]",
            "SCRAM-SHA-256=[name=admin,salt=c2FsdA==,saltedpassword=R2VoZWlt]",
            "SCRAM-SHA-256=[name=admin,password=Geheim,iterations=1]",
            "SCRAM-SHA-256=[name=admin,password=Geheim,role=all]",
        ] {
            let error = first_user(wrong).expect_err(wrong);
            assert!(!format!("{error:?}").contains("Geheim"), "{error:?}");
        }
        let twice = InitialScramUsers::of([
            "SCRAM-SHA-256=[name=a,password=b]",
            "SCRAM-SHA-256=[name=a,password=c]",
        ]);
        twice.credentials().expect_err("which of them?");
    }
}
