//! The broker's web console: its static pages, and the gRPC API as JSON.
//!
//! A JSON call is converted to gRPC and passes through the same services with the same caller, so the same ACLs, limits
//! and quotas apply. This module adds only what browsers need: an origin check (`origin_check`) and a check on who may make
//! changes (`rights`).

mod call;
mod download;
mod failure;
mod json;
mod origin_check;
mod pages;
mod rights;
mod session;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use tonic::service::Routes;

pub use call::JsonApiState;
pub(crate) use failure::ConsoleApiError;
pub use rights::{AuthorizationMode, ConsoleRights};
use server::http::origin::AllowedHostNames;
pub use session::{ConsoleBrokerInfo, ConsoleLoginMethod};

/// The web console (static pages and JSON API) as served on one listener.
#[derive(Clone, Debug)]
pub struct Console {
    /// The same services that gRPC clients call.
    pub grpc: Routes,
    pub rights: ConsoleRights,
    /// The host names that browsers may use for this broker.
    pub names: AllowedHostNames,
    pub about: ConsoleBrokerInfo,
    pub calls: JsonApiState,
}

impl Console {
    /// The HTTP routes for the console's pages and JSON API. Empty if the console is disabled.
    pub fn router(self) -> Router {
        if self.rights.is_disabled() {
            return Router::new();
        }
        let console = Arc::new(self);
        Router::new()
            .route("/", get(pages::first))
            .route("/console/{file}", get(pages::file))
            .route("/api/session", get(session::session))
            .route("/api/record", get(download::record))
            .route("/api/{service}/{method}", post(call::call))
            .layer(from_fn_with_state(Arc::clone(&console), origin_check::enter))
            .with_state(console)
    }
}
