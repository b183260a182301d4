//! A parser for the JAAS syntax of `sasl.jaas.config` and of JAAS files.

mod file;
mod tokens;

use std::collections::BTreeMap;

use crate::Secret;
use tokens::{JaasSourceKind, JaasToken, JaasTokenizer};

pub use file::{InvalidJaasFile, JAAS_FILE_PROPERTY, JaasFile, module_for, system_properties};

/// One login module with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginModule {
    /// The class, without its package: `PlainLoginModule`.
    pub class: String,
    /// The options. Most are secrets, so all are treated as secrets.
    pub options: BTreeMap<String, Secret>,
}

/// Why a JAAS entry cannot be parsed. An error never includes more of the text than an option's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidJaas {
    /// The text is empty.
    #[error("the JAAS configuration is empty: expected MODULE required NAME=\"VALUE\";")]
    Empty,
    /// The control flag is missing or unknown.
    #[error("expected required, requisite, sufficient or optional after the login module's class name")]
    Flag,
    /// An option has no `="…"` value. It is identified by its position, because the word may be the rest of an unquoted
    /// password.
    #[error("option number {0} has no value: expected NAME=\"VALUE\", with quotes around the whole value")]
    NoValue(usize),
    /// A quote that is not closed.
    #[error("a quoted value has no closing quote")]
    OpenQuote,
    /// The terminating `;` is missing, or more text follows it.
    #[error("expected exactly one login module, ending with a semicolon")]
    End,
    /// A `/*` without `*/`.
    #[error("a comment is not closed: add */")]
    OpenComment,
    /// The JAAS file has text outside of a section, or a section is not closed.
    #[error("expected a section: NAME {{ MODULE required NAME=\"VALUE\"; }};")]
    Section,
    /// A file has two sections of one name.
    #[error("the section {0} appears twice: merge the two")]
    DuplicateSection(String),
    /// A value in a file has a `${…}` that cannot be expanded.
    #[error("the option {0} refers to a system property that is not set: add -DNAME=VALUE to KAFKA_OPTS")]
    UnknownProperty(String),
}

impl LoginModule {
    /// Reads `package.Class required name="value" …;`.
    pub fn parse(text: &str) -> Result<Self, InvalidJaas> {
        let mut tokens = JaasTokenizer::new(text, JaasSourceKind::Value);
        let Some(JaasToken::Text(class)) = tokens.read()? else {
            return Err(InvalidJaas::Empty);
        };
        let module = Self::read(&class, &mut tokens)?;
        tokens.read()?.map_or(Ok(module), |_| Err(InvalidJaas::End))
    }

    /// Reads the flag and the options that follow `class`, and the semicolon.
    fn read(class: &str, tokens: &mut JaasTokenizer<'_>) -> Result<Self, InvalidJaas> {
        match tokens.read()? {
            Some(JaasToken::Text(flag)) if is_flag(&flag) => {}
            _ => return Err(InvalidJaas::Flag),
        }
        let mut options = BTreeMap::new();
        for position in 1.. {
            let name = match tokens.read()? {
                Some(JaasToken::Text(name)) => name,
                Some(JaasToken::Semicolon) => break,
                _ => return Err(InvalidJaas::End),
            };
            match (tokens.read()?, tokens.read()?) {
                (Some(JaasToken::Equals), Some(JaasToken::Text(value))) => {
                    options.insert(name, Secret::new(value));
                }
                _ => return Err(InvalidJaas::NoValue(position)),
            }
        }
        let class = class.rsplit('.').next().unwrap_or_default().to_owned();
        Ok(Self { class, options })
    }

    /// Formats the login module as a value of `sasl.jaas.config`.
    pub fn to_config(&self) -> Secret {
        let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let options = self.options.iter();
        let options: Vec<_> = options
            .map(|(name, value)| format!("{}={}", quoted(name), quoted(value.expose())))
            .collect();
        Secret::new(format!("{} required {};", quoted(&self.class), options.join(" ")))
    }

    /// An option's value.
    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.options.get(name)
    }

    /// The users and passwords that a server's `PlainLoginModule` defines in options of the form
    /// `user_NAME="PASSWORD"`.
    pub fn users(&self) -> BTreeMap<String, Secret> {
        let users = self.options.iter().filter_map(|(option, password)| {
            let name = option.strip_prefix("user_").filter(|name| !name.is_empty())?;
            Some((name.to_owned(), password.clone()))
        });
        users.collect()
    }
}

fn is_flag(word: &str) -> bool {
    let flags = ["required", "requisite", "sufficient", "optional"];
    flags.iter().any(|flag| flag.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_users_are_parsed() {
        let module = LoginModule::parse(
            "org.apache.kafka.common.security.plain.PlainLoginModule required\n \
             username=\"admin\" password='x;=\"' user_alice=\"a\\\"b\" user_bob=plain ;",
        )
        .expect("well formed");
        assert_eq!(module.class, "PlainLoginModule");
        assert_eq!(module.option("password").map(Secret::expose), Some("x;=\""));
        let users = module.users();
        let users: Vec<_> = users
            .iter()
            .map(|(name, password)| (name.as_str(), password.expose()))
            .collect();
        assert_eq!(users, [("alice", "a\"b"), ("bob", "plain")]);
        assert!(!format!("{module:?}").contains("plain"), "{module:?}");
    }

    #[test]
    fn comments_are_skipped_but_not_inside_a_value() {
        let module = LoginModule::parse("M required /* a=1 */ b=//x c=y/*z{; // done").expect("well formed");
        assert_eq!(
            module.to_config().expose(),
            r#""M" required "b"="//x" "c"="y/*z{";"#
        );
    }

    #[test]
    fn errors_omit_secrets() {
        for (text, error) in [
            ("", InvalidJaas::Empty),
            ("Module", InvalidJaas::Flag),
            ("Module user_a=\"SECRET\";", InvalidJaas::Flag),
            ("Module required password \"SECRET\";", InvalidJaas::NoValue(1)),
            ("Module required password=;", InvalidJaas::NoValue(1)),
            ("Module required password=\"SECRET", InvalidJaas::OpenQuote),
            ("Module required password=\"SECRET\"", InvalidJaas::End),
            ("Module required password=my SECRET;", InvalidJaas::NoValue(2)),
            ("Module required; Other required;", InvalidJaas::End),
        ] {
            assert_eq!(LoginModule::parse(text), Err(error), "{text}");
        }
    }
}
