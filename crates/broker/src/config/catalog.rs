//! The settings of the external Iceberg catalog. They are static, so no client can send the credentials elsewhere.

use anyhow::{Context, ensure};
use metadata::configs::{NodeDefaults, node_keys};
use reqwest::Url;

/// The validated `ottla.iceberg.catalog` keys. They contain no secret.
#[derive(Clone, Debug)]
pub struct CatalogSettings {
    /// The catalog's URL up to and including `/v1`.
    pub(crate) url: String,
    pub(crate) oauth_url: String,
    pub(crate) namespace: String,
    pub(crate) warehouse: Option<String>,
    pub(crate) scope: Option<String>,
    pub(crate) credentials_file: Option<String>,
    pub(crate) ca_file: Option<String>,
}

impl CatalogSettings {
    /// Reads a node's settings. Returns `None` if it has no external catalog.
    pub fn of(node: &NodeDefaults) -> anyhow::Result<Option<Self>> {
        let value =
            |key: &str| Some(node.value_or_default(key)?.trim().to_owned()).filter(|value| !value.is_empty());
        let checked_url = |key: &str| {
            let check = |text: String| {
                let is_http = Url::parse(&text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
                // The URL is not quoted, because it may contain a secret.
                (is_http && !text.contains(['@', '?', '#']))
                    .then_some(text)
                    .with_context(|| {
                        format!("{key} must be a URL such as https://HOST/PATH, without credentials")
                    })
            };
            value(key).map(check).transpose()
        };
        let oauth_url = checked_url(node_keys::OTTLA_ICEBERG_CATALOG_OAUTH_URL.name)?;
        let Some(url) = checked_url(node_keys::OTTLA_ICEBERG_CATALOG_URL.name)? else {
            return Ok(None);
        };
        let url = format!("{}/v1", url.trim_end_matches('/').trim_end_matches("/v1"));
        let namespace = value(node_keys::OTTLA_ICEBERG_CATALOG_NAMESPACE.name).unwrap_or_default();
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        ensure!(
            namespace.chars().all(is_plain) && !namespace.split('.').any(str::is_empty),
            "ottla.iceberg.catalog.namespace must consist of letters, digits, _ and -, with dots between its levels"
        );
        Ok(Some(Self {
            oauth_url: oauth_url.unwrap_or_else(|| format!("{url}/oauth/tokens")),
            url,
            namespace,
            warehouse: value(node_keys::OTTLA_ICEBERG_CATALOG_WAREHOUSE.name),
            scope: value(node_keys::OTTLA_ICEBERG_CATALOG_OAUTH_SCOPE.name),
            credentials_file: value(node_keys::OTTLA_ICEBERG_CATALOG_CREDENTIALS_FILE.name),
            ca_file: value(node_keys::OTTLA_ICEBERG_CATALOG_CA_FILE.name),
        }))
    }
}
