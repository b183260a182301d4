//! OAuth's error responses, and the safe way to quote a service.

use std::fmt;

use percent_encoding::percent_decode_str;
use serde_json::Value;

/// The most characters that a message quotes.
const MAX_QUOTE: usize = 500;
/// A word that shares this many consecutive bytes with a secret is hidden, because a service may shorten or encode a secret.
const REVEALING_BYTES: usize = 8;

/// Makes a service's text safe for a log or a terminal: one short line, without control characters and without `secrets`.
pub fn quote_service(text: &str, secrets: &[&str]) -> String {
    let secrets = || secrets.iter().filter(|secret| !secret.is_empty());
    // The cut comes after the replacement, so that it cannot leave the start of a short secret.
    let text = secrets().fold(text.to_owned(), |text, secret| text.replace(secret, "[hidden]"));
    let reveals = |word: &str| {
        // A service may repeat the form that it was sent.
        let word = percent_decode_str(word).decode_utf8_lossy().into_owned();
        let mut parts = word.as_bytes().windows(REVEALING_BYTES).take(MAX_QUOTE);
        secrets().any(|secret| word == *secret || word.ends_with(&format!("={secret}")))
            || parts.any(|part| {
                secrets().any(|secret| secret.as_bytes().windows(REVEALING_BYTES).any(|own| own == part))
            })
    };
    let is_invisible =
        |c: char| matches!(c, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let words = text
        .split(|c: char| c.is_whitespace() || c.is_control() || is_invisible(c))
        .filter(|word| !word.is_empty())
        .map(|word| if reveals(word) { "[hidden]" } else { word });
    let characters = words.flat_map(|word| std::iter::once(' ').chain(word.chars()));
    characters.skip(1).take(MAX_QUOTE).collect()
}

/// An error response of an OAuth endpoint (RFC 6749, section 5.2). It is displayed as `code (description)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OAuthError {
    code: String,
    description: String,
}

impl OAuthError {
    /// Reads a response's body. `secrets` are those of the request, which some providers repeat in the description.
    pub fn parse(body: &[u8], secrets: &[&str]) -> Option<Self> {
        let body: Value = serde_json::from_slice(body).ok()?;
        let code = body["error"].as_str().filter(|code| !code.is_empty())?;
        let is_word = code.len() <= 40 && code.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        let description = body["error_description"].as_str().unwrap_or_default();
        Some(Self {
            // A secret such as `client` must not make `invalid_client` unrecognizable.
            code: if is_word && !secrets.contains(&code) {
                code.to_owned()
            } else {
                quote_service(code, secrets)
            },
            description: quote_service(description, secrets),
        })
    }

    /// The provider's word for the cause, such as `invalid_scope`.
    pub fn code(&self) -> &str {
        &self.code
    }

    /// The next step, as a sentence without its full stop. The settings are the keys that hold the client's credentials, and the
    /// scope.
    pub fn remedy(&self, client_setting: &str, scope_setting: &str) -> String {
        match self.code() {
            "invalid_scope" | "insufficient_scope" => {
                format!("Set {scope_setting} to a scope that the provider allows for this client")
            }
            "invalid_client" => format!("Check {client_setting} against the client that the provider has"),
            // Polaris and Keycloak also answer a wrong secret with `unauthorized_client`.
            "unauthorized_client" => {
                format!(
                    "Check {client_setting}, and that the provider allows this kind of login for the client"
                )
            }
            "unsupported_grant_type" => "Enable this kind of login for the client at the provider".to_owned(),
            "invalid_grant" => {
                "The provider no longer accepts this login, so log in again with valid credentials".to_owned()
            }
            "access_denied" => "Ask the provider's administrator for access".to_owned(),
            "server_error" | "temporarily_unavailable" | "slow_down" => "Try again later".to_owned(),
            _ => format!("Check {client_setting} and {scope_setting}, and the provider's log"),
        }
    }
}

impl fmt::Display for OAuthError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.description.trim_end_matches('.') {
            "" => f.write_str(&self.code),
            description => write!(f, "{} ({description})", self.code),
        }
    }
}

impl std::error::Error for OAuthError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_code_and_gets_the_remedy_for_it() {
        let body = br#"{"error": "invalid_scope", "error_description": "The scope is invalid."}"#;
        let error = OAuthError::parse(body, &["scope_secret"]).unwrap();
        assert_eq!(error.to_string(), "invalid_scope (The scope is invalid)");
        assert!(
            error
                .remedy("the.client", "the.scope")
                .starts_with("Set the.scope ")
        );
        for other in [
            "",
            "<html>",
            "[]",
            r#"{"error": {"code": 400}}"#,
            r#"{"error": ""}"#,
        ] {
            assert_eq!(OAuthError::parse(other.as_bytes(), &[]), None, "{other}");
        }
    }

    #[test]
    fn a_quote_is_one_short_line_without_secrets() {
        let secrets = ["pw", "", "correct+horse/battery"];
        for (text, expected) in [
            ("bad\r\nsecret \u{1b}[2J'pw'\u{202e}", "bad secret [2J'[hidden]'"),
            ("got correct%2Bhorse%2Fbattery", "got [hidden]"),
            ("token correct+ho... is unknown", "token [hidden] is unknown"),
        ] {
            assert_eq!(quote_service(text, &secrets), expected);
        }
        assert_eq!(
            quote_service(&"é ".repeat(9000), &secrets).chars().count(),
            MAX_QUOTE
        );
    }
}
