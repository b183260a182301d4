//! Splits JAAS text into tokens, and skips its comments.

use super::InvalidJaas;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum JaasToken {
    /// A word, or the content of a quoted string.
    Text(String),
    Equals,
    Semicolon,
    Open,
    Close,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JaasSourceKind {
    /// The syntax of a `sasl.jaas.config` value, in which an unquoted option value may contain braces and comment
    /// markers.
    Value,
    File,
}

pub(super) struct JaasTokenizer<'a> {
    text: &'a str,
    rest: &'a str,
    syntax: JaasSourceKind,
    after_equals: bool,
}

impl<'a> JaasTokenizer<'a> {
    pub(super) fn new(text: &'a str, syntax: JaasSourceKind) -> Self {
        Self {
            text,
            rest: text,
            syntax,
            after_equals: false,
        }
    }

    /// The current line, from 1.
    pub(super) fn line(&self) -> usize {
        self.text[..self.text.len() - self.rest.len()]
            .matches('\n')
            .count()
            + 1
    }

    /// The next token, or `None` at the end.
    pub(super) fn read(&mut self) -> Result<Option<JaasToken>, InvalidJaas> {
        self.skip_comments()?;
        let Some(first) = self.rest.chars().next() else {
            return Ok(None);
        };
        self.after_equals = first == '=';
        let symbol = match first {
            '=' => JaasToken::Equals,
            ';' => JaasToken::Semicolon,
            '{' if self.syntax == JaasSourceKind::File => JaasToken::Open,
            '}' if self.syntax == JaasSourceKind::File => JaasToken::Close,
            '"' | '\'' => return self.quoted(first).map(|text| Some(JaasToken::Text(text))),
            _ => return Ok(Some(JaasToken::Text(self.word()))),
        };
        self.rest = &self.rest[1..];
        Ok(Some(symbol))
    }

    fn skip_comments(&mut self) -> Result<(), InvalidJaas> {
        loop {
            self.rest = self.rest.trim_start();
            if self.after_equals && self.syntax == JaasSourceKind::Value {
                return Ok(());
            }
            if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment.split_once("*/").ok_or(InvalidJaas::OpenComment)?.1;
            } else if self.rest.starts_with("//") || (self.rest.starts_with('#') && !self.after_equals) {
                self.rest = self.rest.trim_start_matches(|next| !matches!(next, '\n' | '\r'));
            } else {
                return Ok(());
            }
        }
    }

    fn word(&mut self) -> String {
        let ends = |&(at, next): &(usize, char)| {
            let ends_in_file = matches!(next, '{' | '}')
                || ["//", "/*"]
                    .iter()
                    .any(|start| self.rest[at..].starts_with(start));
            next.is_whitespace()
                || matches!(next, '=' | ';' | '"' | '\'')
                || (self.syntax == JaasSourceKind::File && ends_in_file)
        };
        let end = self
            .rest
            .char_indices()
            .skip(1)
            .find(ends)
            .map_or(self.rest.len(), |(at, _)| at);
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word.to_owned()
    }

    /// Reads up to the closing quote. A backslash starts a Java escape sequence, or else makes the next character
    /// literal.
    fn quoted(&mut self, quote: char) -> Result<String, InvalidJaas> {
        let (mut value, mut rest) = (String::new(), self.rest[1..].chars());
        loop {
            match rest.next().ok_or(InvalidJaas::OpenQuote)? {
                end if end == quote => break,
                '\\' => value.push(match rest.next().ok_or(InvalidJaas::OpenQuote)? {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    other => other,
                }),
                other => value.push(other),
            }
        }
        self.rest = rest.as_str();
        Ok(value)
    }
}
