//! PLAIN (RFC 4616): name and password in one message.

use super::LoginFailureReason;
use crate::Secret;

/// A client's SASL/PLAIN message (RFC 4616): `[authzid]\0user\0password`.
#[derive(Debug, PartialEq, Eq)]
pub struct PlainMessage {
    /// The user name that the client sent, which is not authenticated yet.
    pub user: String,
    /// The password to verify.
    pub password: Secret,
}

impl PlainMessage {
    /// Parses the message. Errors never include its content.
    pub fn read(bytes: &[u8]) -> Result<Self, LoginFailureReason> {
        let text = str::from_utf8(bytes)
            .map_err(|_| LoginFailureReason::Malformed("a PLAIN message must be UTF-8"))?;
        let parts: Vec<&str> = text.splitn(4, '\0').collect();
        let &[acts_for, user, password] = &parts[..] else {
            return Err(LoginFailureReason::Malformed(
                "a PLAIN message must have three parts",
            ));
        };
        if user.is_empty() || password.is_empty() {
            return Err(LoginFailureReason::Malformed(
                "a PLAIN message must have a user name and a password",
            ));
        }
        if !acts_for.is_empty() && acts_for != user {
            return Err(LoginFailureReason::OtherUser);
        }
        Ok(Self {
            user: user.to_owned(),
            password: Secret::new(password),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_has_three_parts_and_one_user() {
        let alice = PlainMessage {
            user: "alice".to_owned(),
            password: Secret::new("pass word"),
        };
        assert_eq!(PlainMessage::read(b"\0alice\0pass word").as_ref(), Ok(&alice));
        assert_eq!(
            PlainMessage::read(b"alice\0alice\0pass word").as_ref(),
            Ok(&alice)
        );
        assert_eq!(
            PlainMessage::read(b"admin\0alice\0pass word"),
            Err(LoginFailureReason::OtherUser)
        );
        for bad in [
            &b""[..],
            b"alice",
            b"alice\0secret",
            b"\0\0secret",
            b"\0alice\0",
            b"\0alice\0secret\0",
            b"\0alice\0\xff",
        ] {
            assert!(
                matches!(PlainMessage::read(bad), Err(LoginFailureReason::Malformed(_))),
                "{bad:?}"
            );
        }
    }
}
