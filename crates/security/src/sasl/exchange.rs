//! The state machine for one SASL exchange, from the first message to success or rejection.

use std::time::Duration;

use super::bearer::{self, BearerMessage};
use super::plain::PlainMessage;
use super::token::{Token, TokenError};
use super::{Mechanism, Reason};
use crate::Secret;
use crate::scram::{ScramChallenge, ScramCredential, ScramMechanism, ScramServer};

/// A lookup that the exchange needs before it can continue. It may be slow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Look up the user's credential ([`scram::credential_for`](crate::scram::credential_for)) and generate a nonce.
    Credential {
        /// The user name.
        user: String,
        /// The SCRAM mechanism.
        mechanism: ScramMechanism,
    },
    /// Whether this is the user's password.
    Password {
        /// The user name.
        user: String,
        /// The password to verify.
        password: Secret,
    },
    /// Validate this token.
    Token(Secret),
}

/// The answer to a [`Question`].
#[derive(Clone, Debug)]
pub enum Finding {
    /// To [`Question::Credential`].
    Credential {
        /// The user's, or a decoy.
        credential: ScramCredential,
        /// Printable ASCII without commas, never used before.
        nonce: String,
    },
    /// To [`Question::Password`].
    Password(PasswordCheck),
    /// To [`Question::Token`].
    Token(Result<Token, TokenError>),
}

/// Whether a password is the user's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordCheck {
    /// The password is correct.
    Right,
    /// The password is wrong, or the user does not exist.
    Wrong,
}

/// The state of an exchange.
#[derive(Debug)]
pub(super) enum Exchange {
    /// No message has been received yet.
    Begun(Mechanism),
    /// The user's credential is being looked up.
    Asked(ScramServer),
    /// The client has to prove its password.
    Challenged(Box<ScramChallenge>),
    /// This user's password is being checked.
    Named(String),
    /// A token is being validated. `acts_for` is the authorization id, which may be empty.
    Presented { acts_for: String },
    /// The client was notified that its token is rejected, and must acknowledge that.
    Declined(TokenError),
}

/// What comes next.
#[derive(Debug)]
pub(super) enum Turn {
    /// Send this challenge and wait for the client's response.
    Say(Exchange, Vec<u8>),
    /// Perform this lookup.
    Ask(Exchange, Question),
    /// The client is authenticated.
    Proved(Proved),
}

/// The result of a successful exchange.
#[derive(Debug)]
pub(super) struct Proved {
    pub(super) user: String,
    /// The last message to the client; may be empty.
    pub(super) last: Vec<u8>,
    /// The remaining lifetime of the credential, if it expires.
    pub(super) valid_for: Option<Duration>,
}

impl Exchange {
    /// Handles the client's next message.
    pub(super) fn hear(self, message: &[u8]) -> Result<Turn, Reason> {
        match self {
            Self::Begun(Mechanism::Plain) => {
                let PlainMessage { user, password } = PlainMessage::read(message)?;
                let question = Question::Password {
                    user: user.clone(),
                    password,
                };
                Ok(Turn::Ask(Self::Named(user), question))
            }
            Self::Begun(Mechanism::Scram(mechanism)) => {
                let server = ScramServer::begin(mechanism, message)?;
                let user = server.user().to_owned();
                Ok(Turn::Ask(
                    Self::Asked(server),
                    Question::Credential { user, mechanism },
                ))
            }
            Self::Begun(Mechanism::OAuthBearer) => {
                let BearerMessage { acts_for, token } = BearerMessage::read(message)?;
                Ok(Turn::Ask(Self::Presented { acts_for }, Question::Token(token)))
            }
            Self::Challenged(challenge) => {
                let last = challenge.prove(message).map_err(|why| Reason::Scram {
                    user: Some(challenge.user().to_owned()),
                    why,
                })?;
                Ok(Turn::Proved(Proved {
                    user: challenge.user().to_owned(),
                    last,
                    valid_for: None,
                }))
            }
            Self::Declined(error) if message == bearer::FAILURE_ACK => Err(Reason::Token(error)),
            Self::Declined(_) => Err(Reason::Malformed("a refused token is followed by one byte")),
            Self::Asked(_) | Self::Named(_) | Self::Presented { .. } => {
                Err(Reason::OutOfTurn("a message before the answer to the last one"))
            }
        }
    }

    /// Continues with the result of the lookup.
    pub(super) fn learn(self, finding: Finding) -> Result<Turn, Reason> {
        match (self, finding) {
            (Self::Asked(server), Finding::Credential { credential, nonce }) => {
                let challenge = server.challenge(credential, &nonce);
                let message = challenge.message().to_vec();
                Ok(Turn::Say(Self::Challenged(Box::new(challenge)), message))
            }
            (Self::Named(user), Finding::Password(PasswordCheck::Right)) => Ok(Turn::Proved(Proved {
                user,
                last: Vec::new(),
                valid_for: None,
            })),
            (Self::Named(user), Finding::Password(PasswordCheck::Wrong)) => Err(Reason::Password { user }),
            (Self::Presented { acts_for }, Finding::Token(Ok(token))) => {
                if !acts_for.is_empty() && acts_for != token.subject {
                    return Err(Reason::OtherUser);
                }
                Ok(Turn::Proved(Proved {
                    user: token.subject,
                    last: Vec::new(),
                    valid_for: Some(token.valid_for),
                }))
            }
            (Self::Presented { .. }, Finding::Token(Err(error))) => {
                Ok(Turn::Say(Self::Declined(error), bearer::REFUSAL.to_vec()))
            }
            (state, finding) => unreachable!("{finding:?} answers nothing that was asked in {state:?}"),
        }
    }
}
