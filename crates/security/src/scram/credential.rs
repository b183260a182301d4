//! Stored SCRAM credentials.

use std::fmt;
use std::ops::RangeInclusive;

/// The allowed iteration counts. Fewer make guessing cheap, and more make each login expensive.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

/// Which hash an exchange uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ScramMechanism {
    /// `SCRAM-SHA-256`.
    Sha256 = 1,
    /// `SCRAM-SHA-512`.
    Sha512 = 2,
}

impl ScramMechanism {
    /// Both SCRAM mechanisms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The mechanism's code in the Kafka protocol and in the metadata log.
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// Returns the mechanism with this Kafka protocol code.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// The mechanism's SASL name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }
}

/// A stored SCRAM credential. Anyone with `server_key` can impersonate the cluster, so it is never displayed.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// The random salt that was generated when the password was set.
    pub salt: Vec<u8>,
    /// SCRAM's StoredKey: the hash of the client key, against which a client's proof is verified.
    pub stored_key: Vec<u8>,
    /// The key with which the server proves its identity to the client.
    pub server_key: Vec<u8>,
    /// The number of hash iterations with which the password was salted.
    pub iterations: u32,
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}
