//! Kerberos tokens and keytabs. The encrypted parts of a token are parsed directly, because a fuzzer cannot forge them.

use security::kerberos::Keytab;
use security::kerberos::messages::{ApRequest, Authenticator, TicketContents};

/// Parsing never panics, and no input is two kinds of message.
pub fn run(data: &[u8]) {
    let parsed = [
        ApRequest::parse(data).is_ok(),
        TicketContents::parse(data).is_ok(),
        Authenticator::parse(data).is_ok(),
        Keytab::parse(data).is_ok(),
    ];
    assert!(parsed.into_iter().filter(|&is_ok| is_ok).count() <= 1);
}
