//! SCRAM messages in HTTP headers (RFC 7804).
//!
//! The client sends its first message in `Authorization` and gets the server's in `WWW-Authenticate`. It sends its proof with the
//! request itself, and the response has the server's proof in `Authentication-Info`. An exchange authenticates one request.

use std::fmt;

use super::ScramMechanism;
use super::message::{decode, encode};

/// The response header with the server's proof.
pub const AUTHENTICATION_INFO: &str = "authentication-info";
/// The header in which a rejection lists `sasl.enabled.mechanisms`. Brokers without SCRAM over HTTP do not send it.
pub const MECHANISMS: &str = "ottla-sasl-mechanisms";
/// The size limit for the parameters of a SCRAM HTTP header. It bounds the memory that a server uses for an
/// unauthenticated client.
const MAX_BYTES: usize = 2048;

/// The parameters of an HTTP authentication header that carries a SCRAM message (RFC 7804).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthHeaderParameters {
    /// The id that the server gave the exchange. The first message has none.
    pub sid: Option<String>,
    /// The SCRAM message.
    pub data: Vec<u8>,
}

impl AuthHeaderParameters {
    /// Parses `sid=…, data=…`, and ignores other parameters.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_BYTES {
            return None;
        }
        let value = |name: &str| {
            let mut pairs = text.split(',').filter_map(|pair| pair.split_once('='));
            let found = pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.trim().trim_matches('"'))
        };
        Some(Self {
            sid: value("sid").map(str::to_owned),
            data: decode(value("data")?, "the data parameter is not Base64").ok()?,
        })
    }

    /// Formats the parameters after the SCRAM scheme name, as the value of an `Authorization` or `WWW-Authenticate`
    /// header.
    pub fn with_scheme(&self, mechanism: ScramMechanism) -> String {
        format!("{} {self}", mechanism.name())
    }
}

impl fmt::Display for AuthHeaderParameters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(sid) = &self.sid {
            write!(f, "sid={sid}, ")?;
        }
        write!(f, "data={}", encode(&self.data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_parsed_in_any_order_and_bounded() {
        let expected = AuthHeaderParameters {
            sid: Some("7".to_owned()),
            data: b"n,,n=a,r=b".to_vec(),
        };
        assert_eq!(
            AuthHeaderParameters::parse(&expected.to_string()).as_ref(),
            Some(&expected)
        );
        let quoted = r#"realm="x", DATA="biwsbj1hLHI9Yg==",sid=7"#;
        assert_eq!(AuthHeaderParameters::parse(quoted), Some(expected));
        for bad in ["", "sid=7", "data=*", &format!("data={}", "A".repeat(MAX_BYTES))] {
            assert_eq!(AuthHeaderParameters::parse(bad), None);
        }
    }
}
