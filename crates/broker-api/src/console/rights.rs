//! Decides who may make changes through the console.

use std::net::IpAddr;

use axum::http::HeaderMap;

use broker::config::ConsoleAccess;

/// Whether clients' requests are subject to authorization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorizationMode {
    /// ACLs authorize requests.
    Acls,
    /// There is no authorizer, so every request is allowed.
    Disabled,
}

/// Decides whether a console user gets read-only or full access, from `ottla.console.access` and whether ACLs are
/// enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsoleRights {
    pub access: ConsoleAccess,
    pub authorization: AuthorizationMode,
}

/// The access level, read-only or full, that the console grants one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GrantedConsoleAccess {
    Read,
    Full,
}

impl GrantedConsoleAccess {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Full => "full",
        }
    }
}

/// Headers that mark a request as coming through a proxy.
const PROXY_HEADERS: [&str; 3] = ["forwarded", "x-forwarded-for", "x-real-ip"];

impl ConsoleRights {
    pub(super) fn is_disabled(self) -> bool {
        self.access == ConsoleAccess::Off
    }

    /// Whether a browser with this address and these request headers may make changes.
    pub fn allows_changes(self, address: IpAddr, headers: &HeaderMap) -> bool {
        self.of(address, headers) == GrantedConsoleAccess::Full
    }

    /// The console access level granted to a client with this address and these request headers.
    pub(super) fn of(self, address: IpAddr, headers: &HeaderMap) -> GrantedConsoleAccess {
        let here = address.to_canonical().is_loopback();
        let for_another = PROXY_HEADERS.iter().any(|header| headers.contains_key(*header));
        match (self.access, self.authorization) {
            (ConsoleAccess::Full, AuthorizationMode::Acls) => GrantedConsoleAccess::Full,
            (ConsoleAccess::Full, AuthorizationMode::Disabled) if here && !for_another => {
                GrantedConsoleAccess::Full
            }
            _ => GrantedConsoleAccess::Read,
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn changes_require_acls_or_a_local_client() {
        let (none, mut proxied) = (HeaderMap::new(), HeaderMap::new());
        proxied.insert("x-forwarded-for", HeaderValue::from_static("10.0.0.7"));
        let granted = |access, authorization, address: &str, headers: &HeaderMap| {
            let rights = ConsoleRights {
                access,
                authorization,
            };
            rights.of(address.parse().expect("an address"), headers)
        };
        let (full, read) = (ConsoleAccess::Full, ConsoleAccess::Read);
        for (access, authorization, address, headers, expected) in [
            (
                full,
                AuthorizationMode::Disabled,
                "127.0.0.1",
                &none,
                GrantedConsoleAccess::Full,
            ),
            (
                full,
                AuthorizationMode::Disabled,
                "::1",
                &none,
                GrantedConsoleAccess::Full,
            ),
            (
                full,
                AuthorizationMode::Disabled,
                "::ffff:127.0.0.1",
                &none,
                GrantedConsoleAccess::Full,
            ),
            (
                full,
                AuthorizationMode::Disabled,
                "127.0.0.1",
                &proxied,
                GrantedConsoleAccess::Read,
            ),
            (
                full,
                AuthorizationMode::Disabled,
                "10.0.0.7",
                &none,
                GrantedConsoleAccess::Read,
            ),
            (
                full,
                AuthorizationMode::Acls,
                "10.0.0.7",
                &none,
                GrantedConsoleAccess::Full,
            ),
            (
                read,
                AuthorizationMode::Acls,
                "127.0.0.1",
                &none,
                GrantedConsoleAccess::Read,
            ),
        ] {
            assert_eq!(
                granted(access, authorization, address, headers),
                expected,
                "{access:?} {authorization:?} {address}"
            );
        }
    }
}
