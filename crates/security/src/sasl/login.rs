//! A connection's SASL state machine: which requests are allowed when, including re-authentication (KIP-368).

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::exchange::{Exchange, Proved, Turn};
use super::{Finding, Mechanism, Question, Reason, SaslSettings};
use crate::Principal;

/// The minimum interval between re-authentications.
const AGAIN_EVERY: Duration = Duration::from_secs(1);

/// What a client that is logging in has sent.
#[derive(Clone, Copy, Debug)]
pub enum Message<'a> {
    /// ApiVersions.
    Versions(VersionsAsked),
    /// SaslHandshake.
    Handshake {
        /// 0: the mechanism's messages follow as they are; 1: in SaslAuthenticate requests.
        version: i16,
        /// The requested mechanism.
        mechanism: &'a str,
    },
    /// A message of the mechanism.
    Token(&'a [u8]),
    /// Any other request.
    Other,
}

/// Whether the broker supports the version of the client's ApiVersions request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionsAsked {
    /// The version is supported.
    Known,
    /// The response lists the supported versions, and the client retries.
    Unknown,
}

/// How SASL tokens are framed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// In SaslAuthenticate requests.
    Requests,
    /// With only a length prefix, because the client used SaslHandshake version 0.
    Bare,
}

/// The broker's next action.
#[derive(Debug)]
pub enum Step {
    /// Send the usual ApiVersions response.
    Versions,
    /// Accept the mechanism.
    Handshake,
    /// Send this challenge and wait for the client's response.
    Say(Vec<u8>),
    /// Perform this lookup and pass the result to [`Login::learn`].
    Ask(Question),
    /// The last message of the mechanism: the client is logged in.
    Done {
        /// The authenticated principal.
        principal: Principal,
        /// May be empty.
        last: Vec<u8>,
        /// The session lifetime, after which the client must re-authenticate.
        lifetime: Option<Duration>,
    },
}

/// A client that has logged in.
#[derive(Clone, Debug)]
pub struct Session {
    /// The authenticated principal.
    pub principal: Principal,
    mechanism: Mechanism,
    expires: Option<Instant>,
    renewed: Option<Instant>,
}

/// The login of one connection.
#[derive(Debug)]
pub struct Login {
    settings: Arc<SaslSettings>,
    state: State,
    /// The last login that succeeded.
    session: Option<Session>,
}

#[derive(Debug)]
enum State {
    /// The client may send ApiVersions or SaslHandshake.
    Begun,
    /// It has asked for versions.
    Versioned,
    /// SASL tokens are being exchanged.
    Exchange {
        mechanism: Mechanism,
        framing: Framing,
        exchange: Exchange,
    },
    /// The client tried to re-authenticate with a different mechanism. Its next message is rejected.
    Strayed(Framing),
    /// No exchange is in progress: the client is authenticated or was rejected.
    Rest,
}

impl Login {
    /// Creates the state for a new connection.
    pub fn new(settings: Arc<SaslSettings>) -> Self {
        Self {
            settings,
            state: State::Begun,
            session: None,
        }
    }

    /// The authenticated session, if any.
    pub fn session(&self) -> Option<&Session> {
        self.session.as_ref()
    }

    /// The framing of the client's next message.
    pub fn framing(&self) -> Framing {
        match self.state {
            State::Exchange { framing, .. } | State::Strayed(framing) => framing,
            _ => Framing::Requests,
        }
    }

    /// Starts re-authentication if it is allowed. It is not if sessions never expire, or too soon after the previous
    /// one.
    pub fn may_begin_again(&mut self, now: Instant) -> bool {
        let Some(session) = &mut self.session else {
            return false;
        };
        let early = session.renewed.is_some_and(|last| now < last + AGAIN_EVERY);
        if session.expires.is_none() || early {
            return false;
        }
        session.renewed = Some(now);
        self.state = State::Versioned;
        true
    }

    /// Handles the client's next message. After an error the connection must be closed.
    pub fn hear(&mut self, message: Message<'_>, now: Instant) -> Result<Step, Reason> {
        match (std::mem::replace(&mut self.state, State::Rest), message) {
            (State::Begun, Message::Versions(asked)) => {
                self.state = match asked {
                    VersionsAsked::Known => State::Versioned,
                    VersionsAsked::Unknown => State::Begun,
                };
                Ok(Step::Versions)
            }
            (State::Begun | State::Versioned, Message::Handshake { version, mechanism }) => {
                self.shake_hands(version, mechanism)
            }
            (
                State::Exchange {
                    mechanism,
                    framing,
                    exchange,
                },
                Message::Token(token),
            ) => {
                let turn = exchange.hear(token)?;
                self.turn(mechanism, framing, turn, now)
            }
            (State::Strayed(_), Message::Token(_)) => {
                let session = self.session.as_ref().expect("only who has logged in can stray");
                Err(Reason::OtherMechanism(session.principal.clone()))
            }
            (_, Message::Versions(_)) => Err(Reason::OutOfTurn("versions were asked for once more")),
            (_, Message::Handshake { .. }) => Err(Reason::OutOfTurn("a second handshake")),
            (_, Message::Token(_)) => Err(Reason::OutOfTurn("SaslAuthenticate without a handshake")),
            (_, Message::Other) => Err(Reason::OutOfTurn(
                "a request of a client that has not logged in; set security.protocol=SASL_… at the client",
            )),
        }
    }

    /// Continues with the result of the lookup that [`Step::Ask`] requested.
    pub fn learn(&mut self, finding: Finding, now: Instant) -> Result<Step, Reason> {
        let State::Exchange {
            mechanism,
            framing,
            exchange,
        } = std::mem::replace(&mut self.state, State::Rest)
        else {
            unreachable!("only an exchange asks");
        };
        let turn = exchange.learn(finding)?;
        self.turn(mechanism, framing, turn, now)
    }

    fn shake_hands(&mut self, version: i16, name: &str) -> Result<Step, Reason> {
        let mechanism = Mechanism::from_name(name).filter(|known| self.settings.mechanisms.contains(known));
        let mechanism = mechanism.ok_or_else(|| Reason::Mechanism(name.to_owned()))?;
        let framing = if version == 0 {
            Framing::Bare
        } else {
            Framing::Requests
        };
        self.state = match &self.session {
            Some(session) if session.mechanism != mechanism => State::Strayed(framing),
            _ => State::Exchange {
                mechanism,
                framing,
                exchange: Exchange::Begun(mechanism),
            },
        };
        Ok(Step::Handshake)
    }

    fn turn(
        &mut self,
        mechanism: Mechanism,
        framing: Framing,
        turn: Turn,
        now: Instant,
    ) -> Result<Step, Reason> {
        let (exchange, step) = match turn {
            Turn::Say(exchange, message) => (exchange, Step::Say(message)),
            Turn::Ask(exchange, question) => (exchange, Step::Ask(question)),
            Turn::Proved(proved) => return self.log_in(mechanism, proved, now),
        };
        self.state = State::Exchange {
            mechanism,
            framing,
            exchange,
        };
        Ok(step)
    }

    fn log_in(&mut self, mechanism: Mechanism, proved: Proved, now: Instant) -> Result<Step, Reason> {
        let principal = Principal::user(&proved.user);
        let before = self.session.as_ref();
        if let Some(before) = before.filter(|before| before.principal != principal) {
            return Err(Reason::OtherPrincipal(before.principal.clone(), principal));
        }
        let limits = [self.settings.max_reauth, proved.valid_for];
        let lifetime = limits.into_iter().flatten().min();
        self.session = Some(Session {
            principal: principal.clone(),
            mechanism,
            // An expiry that overflows the clock is treated as no expiry.
            expires: lifetime.and_then(|lifetime| now.checked_add(lifetime)),
            renewed: before.and_then(|before| before.renewed),
        });
        Ok(Step::Done {
            principal,
            last: proved.last,
            lifetime,
        })
    }
}

impl Session {
    /// Whether the session has expired. If so, the client may only re-authenticate.
    pub fn is_expired(&self, now: Instant) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }
}
