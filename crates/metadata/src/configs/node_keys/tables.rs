//! The node keys for publishing Iceberg tables to an external catalog.

use crate::configs::UpdateMode::ReadOnly;
use crate::configs::key::{NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// A PEM file with certificate authorities that are trusted for the external catalog, in addition to the system's.
    OTTLA_ICEBERG_CATALOG_CA_FILE: NoDefault = string("ottla.iceberg.catalog.ca.file");

    /// A file with the lines `client.id=` and `client.secret=` for OAuth, or with the line `token=`. The broker reads it
    /// again every five minutes, and when the external catalog rejects its token.
    OTTLA_ICEBERG_CATALOG_CREDENTIALS_FILE: NoDefault = string("ottla.iceberg.catalog.credentials.file");

    /// The tables' namespace in the external catalog, with dots between its levels.
    OTTLA_ICEBERG_CATALOG_NAMESPACE: String = string("ottla.iceberg.catalog.namespace").default("ottla");

    /// The OAuth scope of the external catalog's tokens. If it is empty, none is requested.
    OTTLA_ICEBERG_CATALOG_OAUTH_SCOPE: String = string("ottla.iceberg.catalog.oauth.scope").default("catalog");

    /// The OAuth token endpoint for the external catalog, if it is not the catalog's own `/v1/oauth/tokens`.
    OTTLA_ICEBERG_CATALOG_OAUTH_URL: NoDefault = string("ottla.iceberg.catalog.oauth.url");

    /// The URL of an external Iceberg REST catalog to which all tables are published, without `/v1`. An `http://` URL
    /// disables TLS.
    OTTLA_ICEBERG_CATALOG_URL: NoDefault = string("ottla.iceberg.catalog.url");

    /// The warehouse in the external catalog, if that has several.
    OTTLA_ICEBERG_CATALOG_WAREHOUSE: NoDefault = string("ottla.iceberg.catalog.warehouse");
}
