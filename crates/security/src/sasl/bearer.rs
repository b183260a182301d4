//! The messages of OAUTHBEARER (RFC 7628).

use super::LoginFailureReason;
use crate::Secret;

/// The challenge that reports a rejected token. It is sent without an error code, and the client replies with
/// [`FAILURE_ACK`].
pub(super) const REJECTION: &[u8] = br#"{"status":"invalid_token"}"#;

/// The client's acknowledgement of a rejection.
pub(super) const FAILURE_ACK: &[u8] = b"\x01";

/// A client's initial OAUTHBEARER message (RFC 7628): `n,[a=authzid],\x01auth=Bearer token\x01…\x01`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BearerMessage {
    /// The authorization id, or empty if the client sent none.
    pub(super) acts_for: String,
    pub(super) token: Secret,
}

impl BearerMessage {
    /// Parses the message. Errors never include its content.
    pub(super) fn read(bytes: &[u8]) -> Result<Self, LoginFailureReason> {
        const MALFORMED_MESSAGE: LoginFailureReason = LoginFailureReason::Malformed(
            "an OAUTHBEARER message must have the form n,a=…, followed by \
         auth=Bearer …",
        );
        let text = str::from_utf8(bytes).map_err(|_| MALFORMED_MESSAGE)?;
        let (header, pairs) = text.split_once('\x01').ok_or(MALFORMED_MESSAGE)?;
        let header = header.strip_prefix("n,").and_then(|rest| rest.strip_suffix(','));
        let acts_for = match header.ok_or(MALFORMED_MESSAGE)? {
            "" => "",
            named => named.strip_prefix("a=").ok_or(MALFORMED_MESSAGE)?,
        };
        let pairs = pairs.strip_suffix("\x01\x01").ok_or(MALFORMED_MESSAGE)?;
        // The other pairs are extensions (KIP-342), which are ignored.
        let mut pairs = pairs.split('\x01').filter_map(|pair| pair.split_once('='));
        let (_, credentials) = pairs.find(|(key, _)| *key == "auth").ok_or(MALFORMED_MESSAGE)?;
        let (scheme, token) = credentials.split_once(' ').ok_or(MALFORMED_MESSAGE)?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Err(MALFORMED_MESSAGE);
        }
        Ok(Self {
            acts_for: acts_for.replace("=2C", ",").replace("=3D", "="),
            token: Secret::new(token.trim()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_found_among_extensions() {
        let read = |text: &str| {
            let message = BearerMessage::read(text.as_bytes());
            message.map(|message| (message.acts_for, message.token.expose().to_owned()))
        };
        let found = |acts_for: &str| Ok((acts_for.to_owned(), "a.b.c".to_owned()));
        assert_eq!(read("n,,\x01auth=Bearer a.b.c\x01\x01"), found(""));
        assert_eq!(
            read("n,a=me=2Cself,\x01auth=bearer a.b.c\x01\x01"),
            found("me,self")
        );
        assert_eq!(
            read("n,,\x01traceId=1\x01auth=Bearer a.b.c\x01x=y\x01\x01"),
            found("")
        );
        for bad in [
            "",
            "n,,",
            "n,,\x01\x01",
            "y,,\x01auth=Bearer a.b.c\x01\x01",
            "n,,\x01auth=Bearer a.b.c\x01",
            "n,,\x01auth=Basic a.b.c\x01\x01",
            "n,b=c,\x01auth=Bearer a.b.c\x01\x01",
            "n,,\x01token=Bearer a.b.c\x01\x01",
        ] {
            assert!(
                matches!(read(bad), Err(LoginFailureReason::Malformed(_))),
                "{bad:?}"
            );
        }
    }
}
