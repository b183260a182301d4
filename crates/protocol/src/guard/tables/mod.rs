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
mod topics;
mod transactions;

use kafka_protocol::messages::ApiKey;

use super::schema::Api;

/// All schemas.
const TABLES: [&[Api]; 11] = [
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
];

/// Iterates over all schemas, in no particular order.
pub(super) fn iter() -> impl Iterator<Item = &'static Api> {
    TABLES.into_iter().flatten()
}

/// The schema of one API.
pub(super) fn find(key: ApiKey) -> Option<&'static Api> {
    iter().find(|api| api.key == key)
}
