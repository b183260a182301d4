//! Decides who may make changes through the console.

use std::net::IpAddr;

use axum::http::HeaderMap;

use crate::config::ConsoleAccess;

/// Whether clients' requests are subject to authorization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuthorizationMode {
    /// ACLs authorize requests.
    ByAcls,
    /// There is no authorizer, so every request is allowed.
    ByNobody,
}

/// The access that the settings and the broker's ACLs allow console users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConsoleRights {
    pub(crate) access: ConsoleAccess,
    pub(crate) judged: AuthorizationMode,
}

/// The access that the console's own check grants one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Granted {
    Read,
    Full,
}

impl Granted {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Full => "full",
        }
    }
}

/// Headers that mark a request as coming through a proxy.
const OF_PROXIES: [&str; 3] = ["forwarded", "x-forwarded-for", "x-real-ip"];

impl ConsoleRights {
    pub(super) fn are_off(self) -> bool {
        self.access == ConsoleAccess::Off
    }

    /// The access for a client with this address and these headers.
    pub(super) fn of(self, address: IpAddr, headers: &HeaderMap) -> Granted {
        let here = address.to_canonical().is_loopback();
        let for_another = OF_PROXIES.iter().any(|header| headers.contains_key(*header));
        match (self.access, self.judged) {
            (ConsoleAccess::Full, AuthorizationMode::ByAcls) => Granted::Full,
            (ConsoleAccess::Full, AuthorizationMode::ByNobody) if here && !for_another => Granted::Full,
            _ => Granted::Read,
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn changes_need_acls_or_this_machine() {
        let (none, mut proxied) = (HeaderMap::new(), HeaderMap::new());
        proxied.insert("x-forwarded-for", HeaderValue::from_static("10.0.0.7"));
        let granted = |access, judged, address: &str, headers: &HeaderMap| {
            let rights = ConsoleRights { access, judged };
            rights.of(address.parse().expect("an address"), headers)
        };
        let (full, read) = (ConsoleAccess::Full, ConsoleAccess::Read);
        for (access, judged, address, headers, expected) in [
            (
                full,
                AuthorizationMode::ByNobody,
                "127.0.0.1",
                &none,
                Granted::Full,
            ),
            (full, AuthorizationMode::ByNobody, "::1", &none, Granted::Full),
            (
                full,
                AuthorizationMode::ByNobody,
                "::ffff:127.0.0.1",
                &none,
                Granted::Full,
            ),
            (
                full,
                AuthorizationMode::ByNobody,
                "127.0.0.1",
                &proxied,
                Granted::Read,
            ),
            (
                full,
                AuthorizationMode::ByNobody,
                "10.0.0.7",
                &none,
                Granted::Read,
            ),
            (full, AuthorizationMode::ByAcls, "10.0.0.7", &none, Granted::Full),
            (read, AuthorizationMode::ByAcls, "127.0.0.1", &none, Granted::Read),
        ] {
            assert_eq!(
                granted(access, judged, address, headers),
                expected,
                "{access:?} {judged:?} {address}"
            );
        }
    }
}
