//! The schemas, one file for each group of APIs.

mod acls;
mod cluster;
mod configs;
mod consumer_groups;
mod groups;
mod log_dirs;
mod logins;
mod operators;
mod records;
mod share_groups;
mod streams_groups;
mod telemetry;
mod tokens;
mod topics;
mod transactions;

use super::schema::RequestSchema;
use crate::ApiKey;

/// All schemas.
const TABLES: [&[RequestSchema]; 15] = [
    cluster::APIS,
    records::APIS,
    topics::APIS,
    configs::APIS,
    groups::APIS,
    consumer_groups::APIS,
    log_dirs::APIS,
    logins::APIS,
    acls::APIS,
    operators::APIS,
    transactions::APIS,
    share_groups::APIS,
    streams_groups::APIS,
    telemetry::APIS,
    tokens::APIS,
];

/// Iterates over all schemas, in no particular order.
pub(super) fn iter() -> impl Iterator<Item = &'static RequestSchema> {
    TABLES.into_iter().flatten()
}

/// The schema of one API.
pub(super) fn find(key: ApiKey) -> Option<&'static RequestSchema> {
    iter().find(|api| api.key == key)
}
