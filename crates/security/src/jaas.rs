//! A parser for the JAAS syntax of `sasl.jaas.config`.

use std::collections::BTreeMap;

use crate::Secret;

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
    /// Nothing to read.
    #[error("it is empty: expected MODULE required NAME=\"VALUE\";")]
    Empty,
    /// The control flag is missing or unknown.
    #[error("after the module's class comes required, requisite, sufficient or optional")]
    Flag,
    /// An option's name without `="…"`.
    #[error("the option {0} has no value: expected {0}=\"VALUE\"")]
    NoValue(String),
    /// A quote that is not closed.
    #[error("a quoted value does not end")]
    OpenQuote,
    /// No `;`, or something behind it.
    #[error("it must be one login module that ends with a semicolon")]
    End,
}

#[derive(Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Quoted(String),
    Equals,
    Semicolon,
}

impl LoginModule {
    /// Reads `package.Class required name="value" …;`.
    pub fn parse(text: &str) -> Result<Self, InvalidJaas> {
        let mut tokens = tokens(text)?.into_iter();
        let Some(Token::Word(class) | Token::Quoted(class)) = tokens.next() else {
            return Err(InvalidJaas::Empty);
        };
        match tokens.next() {
            Some(Token::Word(flag)) if is_flag(&flag) => {}
            _ => return Err(InvalidJaas::Flag),
        }
        let mut options = BTreeMap::new();
        loop {
            let name = match tokens.next() {
                Some(Token::Word(name) | Token::Quoted(name)) => name,
                Some(Token::Semicolon) if tokens.next().is_none() => break,
                _ => return Err(InvalidJaas::End),
            };
            match (tokens.next(), tokens.next()) {
                (Some(Token::Equals), Some(Token::Word(value) | Token::Quoted(value))) => {
                    options.insert(name, Secret::new(value));
                }
                _ => return Err(InvalidJaas::NoValue(name)),
            }
        }
        let class = class.rsplit('.').next().unwrap_or_default().to_owned();
        Ok(Self { class, options })
    }

    /// An option's value.
    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.options.get(name)
    }

    /// The users that `PlainLoginModule` is given at a server, as `user_NAME="PASSWORD"`.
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

fn tokens(text: &str) -> Result<Vec<Token>, InvalidJaas> {
    let mut tokens = Vec::new();
    let mut rest = text.chars().peekable();
    while let Some(next) = rest.next() {
        tokens.push(match next {
            blank if blank.is_whitespace() => continue,
            '=' => Token::Equals,
            ';' => Token::Semicolon,
            quote @ ('"' | '\'') => Token::Quoted(quoted(&mut rest, quote)?),
            first => {
                let mut word = String::from(first);
                let goes_on = |next: &char| !next.is_whitespace() && !['=', ';', '"', '\''].contains(next);
                while let Some(next) = rest.next_if(goes_on) {
                    word.push(next);
                }
                Token::Word(word)
            }
        });
    }
    Ok(tokens)
}

/// Reads to the closing quote; a backslash takes the next character as it is, or as Java's escape.
fn quoted(rest: &mut impl Iterator<Item = char>, quote: char) -> Result<String, InvalidJaas> {
    let mut value = String::new();
    loop {
        match rest.next().ok_or(InvalidJaas::OpenQuote)? {
            end if end == quote => return Ok(value),
            '\\' => value.push(match rest.next().ok_or(InvalidJaas::OpenQuote)? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            }),
            other => value.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_s_users_are_read() {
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
    fn mistakes_are_named_without_the_secrets() {
        for (text, error) in [
            ("", InvalidJaas::Empty),
            ("Module", InvalidJaas::Flag),
            ("Module user_a=\"SECRET\";", InvalidJaas::Flag),
            (
                "Module required password \"SECRET\";",
                InvalidJaas::NoValue("password".to_owned()),
            ),
            (
                "Module required password=;",
                InvalidJaas::NoValue("password".to_owned()),
            ),
            ("Module required password=\"SECRET", InvalidJaas::OpenQuote),
            ("Module required password=\"SECRET\"", InvalidJaas::End),
            ("Module required; Other required;", InvalidJaas::End),
        ] {
            assert_eq!(LoginModule::parse(text), Err(error), "{text}");
        }
    }
}
