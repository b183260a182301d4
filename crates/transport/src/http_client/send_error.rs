//! Why a request got no response, and what to do about it.

use std::error::Error;
use std::io;

use crate::TlsFailure;

/// Why a request got no response. The message has no URL, because that of a server or a proxy can contain a password.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct SendError {
    message: String,
    tls: Option<TlsFailure>,
    is_unsent: bool,
    is_timeout: bool,
    has_tried_proxy: bool,
}

impl SendError {
    /// Explains reqwest's error, or one that wraps it. It must have lost its URL.
    pub(super) fn new(error: &(dyn Error + 'static)) -> Self {
        // An `io::Error` leaves the error that it wraps out of its sources.
        let chain = || {
            std::iter::successors(Some(error), |&cause| match cause.downcast_ref::<io::Error>() {
                Some(wrapper) => wrapper.get_ref().map(|inner| inner as &(dyn Error + 'static)),
                None => cause.source(),
            })
        };
        let request = chain().find_map(|cause| cause.downcast_ref::<reqwest::Error>());
        let tls = chain().find_map(|cause| cause.downcast_ref()).map(TlsFailure::of);
        Self {
            message: match &tls {
                // A server chooses the names in its certificate.
                Some(tls) => super::quote_service(&tls.to_string(), &[]),
                None => super::causes(error),
            },
            tls,
            is_unsent: request.is_some_and(reqwest::Error::is_connect),
            is_timeout: request.is_some_and(reqwest::Error::is_timeout),
            has_tried_proxy: false,
        }
    }

    /// Combines this failure of the direct route with that of the proxy.
    pub(super) fn and_proxied(self, proxied: Self) -> Self {
        Self {
            message: format!("without a proxy: {self}; through the proxy: {proxied}"),
            tls: self.tls.or(proxied.tls),
            is_unsent: self.is_unsent && proxied.is_unsent,
            is_timeout: self.is_timeout && proxied.is_timeout,
            has_tried_proxy: true,
        }
    }

    /// Whether no connection was made, so that the server cannot have seen the request.
    pub fn is_unsent(&self) -> bool {
        self.is_unsent
    }

    /// Whether the time for the request has run out.
    pub fn is_timeout(&self) -> bool {
        self.is_timeout
    }

    /// Whether the TLS handshake has failed.
    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// The next step, as a sentence without its full stop. The settings are the keys or variables that name the server, and the
    /// file of trusted certificates.
    pub fn remedy(&self, url_setting: &str, ca_setting: &str) -> String {
        match &self.tls {
            Some(TlsFailure::UnknownIssuer) => format!(
                "Put the certificate of the server's CA (with CA:TRUE), or the server's own, into the file that {ca_setting} names"
            ),
            Some(TlsFailure::WrongName { .. }) => {
                format!(
                    "Use one of the certificate's names in {url_setting}, or issue it again for this host"
                )
            }
            Some(TlsFailure::Expired | TlsFailure::NotValidYet) => {
                "Renew the server's certificate, or correct this machine's clock".to_owned()
            }
            Some(TlsFailure::ClientCertificateRequired | TlsFailure::ClientCertificateRejected(_)) => {
                format!(
                    "Ottla presents none to this service, so name a port that needs none in {url_setting}"
                )
            }
            Some(TlsFailure::Other(_)) => format!(
                "Check that the port in {url_setting} offers TLS 1.2 or 1.3, with a server certificate that is signed with SHA-256 or better"
            ),
            None if self.has_tried_proxy => {
                format!("Check that the server is running, and check {url_setting} and HTTPS_PROXY")
            }
            None => format!("Check that the server is running, and check {url_setting}"),
        }
    }
}
