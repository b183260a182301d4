//! Parsers for SCRAM messages (RFC 5802, section 7). They keep the original text, because the signatures cover it.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

/// Why a SCRAM exchange failed. The reason is never sent to clients.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScramError {
    /// The message is not UTF-8 or does not follow RFC 5802.
    #[error("malformed SCRAM message: {0}")]
    Malformed(&'static str),
    /// The peer requires an unsupported feature.
    #[error("{0} is not supported in SCRAM")]
    Unsupported(&'static str),
    /// The authorization id differs from the user name.
    #[error("the authorization id differs from the user name")]
    OtherUser,
    /// The nonce is not that of this exchange.
    #[error("the client's nonce belongs to another SCRAM exchange")]
    Nonce,
    /// The client's proof is invalid: the password is wrong, or the user does not exist.
    #[error("wrong password, or no such user")]
    Proof,
    /// The server's final signature is invalid, which means that the server does not have the user's credential.
    #[error("the server did not prove that it knows the password")]
    Server,
    /// A message arrived that the exchange does not expect, such as one after its end.
    #[error("unexpected message after the end of the SCRAM exchange")]
    UnexpectedMessage,
}

/// SCRAM's client-first message: `n,[a=authzid],n=user,r=nonce`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientFirst<'a> {
    /// The GS2 header, including its trailing comma.
    pub(super) gs2_header: &'a str,
    /// The message without its GS2 header (client-first-message-bare), which is part of the signed data.
    pub(super) bare: &'a str,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    /// Whether `user` is the id of a delegation token, as Kafka's extension `tokenauth=true` says.
    pub(super) is_token: bool,
}

/// SCRAM's client-final message: `c=binding,r=nonce,p=proof`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientFinal<'a> {
    /// The message without the proof, which is part of the signed data.
    pub(super) without_proof: &'a str,
    /// The channel binding attribute, still Base64-encoded.
    pub(super) binding: &'a str,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
}

/// SCRAM's server-first message: `r=nonce,s=salt,i=iterations`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: u32,
}

pub(super) fn text(bytes: &[u8]) -> Result<&str, ScramError> {
    str::from_utf8(bytes).map_err(|_| ScramError::Malformed("the message is not UTF-8"))
}

/// Returns the value of the next attribute, which must be `name`, and the text after its comma.
fn attribute<'a>(text: &'a str, name: &'static str) -> Result<(&'a str, &'a str), ScramError> {
    let value = text.strip_prefix(name).ok_or(ScramError::Malformed(name))?;
    Ok(value.split_once(',').unwrap_or((value, "")))
}

fn nonce(text: &str) -> Result<&str, ScramError> {
    // Attributes end at commas, so there is none in it.
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(text);
    }
    Err(ScramError::Malformed("the nonce must be printable ASCII"))
}

pub(super) fn decode(text: &str, what: &'static str) -> Result<Vec<u8>, ScramError> {
    BASE64.decode(text).map_err(|_| ScramError::Malformed(what))
}

pub(super) fn encode(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}

/// Escapes a user name for a SCRAM message: a comma becomes `=2C`, and an equals sign becomes `=3D`.
pub(super) fn escape(name: &str) -> Cow<'_, str> {
    if name.contains(['=', ',']) {
        return name.replace('=', "=3D").replace(',', "=2C").into();
    }
    name.into()
}

fn unescape(name: &str) -> Result<String, ScramError> {
    let mut parts = name.split('=');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (letter, rest) = if let Some(rest) = part.strip_prefix("2C") {
            (',', rest)
        } else if let Some(rest) = part.strip_prefix("3D") {
            ('=', rest)
        } else {
            return Err(ScramError::Malformed("in a user name, = must begin =2C or =3D"));
        };
        plain.push(letter);
        plain.push_str(rest);
    }
    Ok(plain)
}

impl<'a> ClientFirst<'a> {
    pub(super) fn read(bytes: &'a [u8]) -> Result<Self, ScramError> {
        let text = text(bytes)?;
        let mut parts = text.splitn(3, ',');
        let (Some(binding), Some(authzid), Some(bare)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(ScramError::Malformed("it has no header"));
        };
        match binding {
            // "y": the client could bind to a channel and believes that the server cannot, which is so.
            "n" | "y" => {}
            binding if binding.starts_with("p=") => return Err(ScramError::Unsupported("channel binding")),
            _ => return Err(ScramError::Malformed("the message must begin with n, or y,")),
        }
        if bare.starts_with("m=") {
            return Err(ScramError::Unsupported("a mandatory extension"));
        }
        let (name, rest) = attribute(bare, "n=")?;
        let user = unescape(name)?;
        if user.is_empty() {
            return Err(ScramError::Malformed("the user name is empty"));
        }
        let (client_nonce, extensions) = attribute(rest, "r=")?;
        let mut extensions = extensions.split(',');
        let is_token = extensions.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true"));
        // An authorization id must equal the user name.
        let acts_for = match authzid.strip_prefix("a=") {
            Some(name) => unescape(name)?,
            None if authzid.is_empty() => String::new(),
            None => {
                return Err(ScramError::Malformed(
                    "the channel binding flag must be followed by a= or nothing",
                ));
            }
        };
        if !acts_for.is_empty() && acts_for != user {
            return Err(ScramError::OtherUser);
        }
        Ok(Self {
            gs2_header: &text[..text.len() - bare.len()],
            bare,
            user,
            nonce: nonce(client_nonce)?,
            is_token,
        })
    }
}

impl<'a> ClientFinal<'a> {
    pub(super) fn read(bytes: &'a [u8]) -> Result<Self, ScramError> {
        let text = text(bytes)?;
        let (without_proof, proof) = text
            .rsplit_once(",p=")
            .ok_or(ScramError::Malformed("the message must end with a proof"))?;
        let (binding, rest) = attribute(without_proof, "c=")?;
        let (given, _extensions) = attribute(rest, "r=")?;
        Ok(Self {
            without_proof,
            binding,
            nonce: nonce(given)?,
            proof: decode(proof, "the proof is not Base64")?,
        })
    }
}

impl<'a> ServerFirst<'a> {
    pub(super) fn read(text: &'a str) -> Result<Self, ScramError> {
        let (given, rest) = attribute(text, "r=")?;
        let (salt, rest) = attribute(rest, "s=")?;
        let (iterations, _extensions) = attribute(rest, "i=")?;
        Ok(Self {
            nonce: nonce(given)?,
            salt: decode(salt, "the salt is not Base64")?,
            iterations: iterations
                .parse()
                .map_err(|_| ScramError::Malformed("the iteration count is not a number"))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_names_round_trip() {
        for name in ["user", "a,b=c", "=2C", "=", "ä ö", "=3D,"] {
            assert_eq!(unescape(&escape(name)).as_deref(), Ok(name));
        }
        for bad in ["a=", "a=2", "a=2c", "a=41b"] {
            assert!(unescape(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn client_first_messages_are_parsed() {
        let read =
            |text: &str| ClientFirst::read(text.as_bytes()).map(|first| (first.user, first.gs2_header.len()));
        assert_eq!(read("n,,n=user,r=abc"), Ok(("user".into(), 3)));
        assert_eq!(read("y,,n=user,r=abc"), Ok(("user".into(), 3)));
        assert_eq!(read("n,a=us=2Cer,n=us=2Cer,r=abc"), Ok(("us,er".into(), 12)));
        assert_eq!(read("n,a=,n=user,r=abc,x=1"), Ok(("user".into(), 5)));
        assert_eq!(read("n,a=admin,n=user,r=abc"), Err(ScramError::OtherUser));
        let is_token = |text: &str| ClientFirst::read(text.as_bytes()).map(|first| first.is_token);
        assert_eq!(is_token("n,,n=user,r=abc,tokenauth=true"), Ok(true));
        assert_eq!(is_token("n,,n=user,r=abc,tokenauth=false"), Ok(false));
        for unsupported in ["p=tls-unique,,n=user,r=abc", "n,,m=x,n=user,r=abc"] {
            assert!(
                matches!(read(unsupported), Err(ScramError::Unsupported(_))),
                "{unsupported}"
            );
        }
        for bad in [
            "",
            "n",
            "n,",
            "n,,",
            "x,,n=user,r=abc",
            "n,user,n=user,r=a",
            "n,,n=,r=abc",
            "n,,n=user",
            "n,,n=user,r=",
            "n,,n=user,r=a b",
            "n,,r=a,n=user",
        ] {
            assert!(matches!(read(bad), Err(ScramError::Malformed(_))), "{bad}");
        }
    }
}
