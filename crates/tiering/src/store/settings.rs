//! The location of the object store and its credentials. Parsing them opens no connection.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use metadata::configs::{NodeDefaults, node_keys, tier_url};

const URL: &str = node_keys::OTTLA_TIER_URL.name;
const ENDPOINT: &str = node_keys::OTTLA_TIER_ENDPOINT.name;
const KEY_ID: &str = node_keys::OTTLA_TIER_ACCESS_KEY_ID.name;
const SECRET: &str = node_keys::OTTLA_TIER_SECRET_ACCESS_KEY.name;
pub(super) const ACCOUNT_FILE: &str = node_keys::OTTLA_TIER_SERVICE_ACCOUNT_FILE.name;
pub(super) const CREDENTIALS_FILE: &str = node_keys::OTTLA_TIER_CREDENTIALS_FILE.name;
pub(super) const CA_FILE: &str = node_keys::OTTLA_TIER_CA_FILE.name;
const KMS_KEY: &str = node_keys::OTTLA_TIER_KMS_KEY_ID.name;
const CHECKSUMS: &str = node_keys::OTTLA_TIER_CHECKSUMS.name;
const PATH_STYLE: &str = node_keys::OTTLA_TIER_PATH_STYLE.name;
const INSTANCE: &str = node_keys::OTTLA_TIER_INSTANCE_CREDENTIALS.name;

/// Why the `ottla.tier` keys do not describe a usable store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StoreSettingsError(pub(super) String);

/// A cloud's object storage service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Provider {
    S3,
    Gcs,
    Azure,
}

/// How a broker authenticates. There is no default, because the client library would ask a metadata service.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Credentials {
    /// The secret that belongs to [`CloudBucket::key_id`].
    Secret(String),
    /// The path of a file with the key id and the secrets.
    File(String),
    ServiceAccountFile(String),
    /// The operator has allowed requests to the cloud's metadata service.
    Instance,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Secret(_) => "Secret",
            Self::File(_) => "File",
            Self::ServiceAccountFile(_) => "ServiceAccountFile",
            Self::Instance => "Instance",
        })
    }
}

/// A prefix in a cloud bucket, and how to reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CloudBucket {
    pub(super) provider: Provider,
    pub(super) bucket: String,
    pub(super) prefix: String,
    pub(super) endpoint: Option<String>,
    pub(super) region: String,
    /// S3's access key id, or Azure's account name. Empty if it is not needed.
    pub(super) key_id: String,
    pub(super) credentials: Credentials,
    pub(super) ca_file: Option<String>,
    pub(super) kms_key: Option<String>,
    pub(super) checksums: bool,
    pub(super) path_style: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoreLocation {
    Folder(PathBuf),
    Cloud(Arc<CloudBucket>),
}

/// The validated `ottla.tier` keys that name the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreSettings {
    pub(crate) url: String,
    pub(super) location: StoreLocation,
}

fn invalid<T>(why: impl Into<String>) -> Result<T, StoreSettingsError> {
    Err(StoreSettingsError(why.into()))
}

/// The host of an Azure account's Data Lake endpoint, if the settings name the account and it is not on an emulator.
fn data_lake_host(cloud: &CloudBucket) -> Option<String> {
    let Some(endpoint) = &cloud.endpoint else {
        return (!cloud.key_id.is_empty()).then(|| format!("{}.dfs.core.windows.net", cloud.key_id));
    };
    let endpoint = reqwest::Url::parse(endpoint).ok()?;
    let (account, domain) = endpoint.host_str()?.split_once(".blob.core.")?;
    Some(format!("{account}.dfs.core.{domain}"))
}

impl StoreSettings {
    /// The store's URL in the form that query engines know. Iceberg's Java library has no `az://`, and needs the host of an
    /// Azure account.
    pub(crate) fn engine_url(&self) -> String {
        match &self.location {
            StoreLocation::Folder(_) if self.url.starts_with('/') => format!("file://{}", self.url),
            StoreLocation::Cloud(cloud) if cloud.provider == Provider::Azure => match data_lake_host(cloud) {
                Some(host) => {
                    let url = format!("abfss://{}@{host}/{}", cloud.bucket, cloud.prefix);
                    url.trim_end_matches('/').to_owned()
                }
                None => self.url.clone(),
            },
            _ => self.url.clone(),
        }
    }

    /// Reads a node's settings. Returns `None` if it uses no store. `secret` is `ottla.tier.secret.access.key`, which is
    /// redacted in `node`.
    pub fn of(node: &NodeDefaults, secret: Option<&str>) -> Result<Option<Self>, StoreSettingsError> {
        let value = |key| {
            if key == SECRET {
                secret
            } else {
                node.value_or_default(key)
            }
            .map(str::trim)
            .filter(|value| !value.is_empty())
        };
        let Some(url) = tier_url(node) else {
            return Ok(None);
        };
        let location = match url.split_once("://") {
            None if url.starts_with('/') => StoreLocation::Folder(url.into()),
            Some(("file", path)) if path.starts_with('/') => StoreLocation::Folder(path.into()),
            Some(("s3", rest)) => StoreLocation::Cloud(cloud_bucket(Provider::S3, rest, value)?),
            Some(("gs", rest)) => StoreLocation::Cloud(cloud_bucket(Provider::Gcs, rest, value)?),
            Some(("az", rest)) => StoreLocation::Cloud(cloud_bucket(Provider::Azure, rest, value)?),
            _ => {
                return invalid(format!(
                    "{URL} must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, file:///FOLDER or \
                     an absolute path. A server's address belongs in ottla.tier.endpoint"
                ));
            }
        };
        let mut cloud_keys = [
            ENDPOINT,
            KEY_ID,
            SECRET,
            ACCOUNT_FILE,
            CREDENTIALS_FILE,
            CA_FILE,
            KMS_KEY,
        ]
        .into_iter();
        if let (StoreLocation::Folder(_), Some(key)) =
            (&location, cloud_keys.find(|key| value(key).is_some()))
        {
            return invalid(format!(
                "{URL}={url} is a folder, which does not use {key}. Remove that key, or name a bucket as s3://BUCKET/PREFIX"
            ));
        }
        Ok(Some(Self {
            url: url.trim_end_matches('/').to_owned(),
            location,
        }))
    }
}

fn cloud_bucket<'a>(
    provider: Provider,
    rest: &str,
    value: impl Fn(&'static str) -> Option<&'a str>,
) -> Result<Arc<CloudBucket>, StoreSettingsError> {
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let is_plain = |text: &str| {
        text.bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._-/=".contains(&byte))
    };
    // The URL is not quoted, because it may contain a secret.
    if bucket.is_empty() || !is_plain(rest) {
        return invalid(format!(
            "the bucket and prefix in {URL} may contain only letters, digits and . _ - / =. Credentials have keys of \
             their own"
        ));
    }
    let endpoint = value(ENDPOINT);
    if let Some(endpoint) = endpoint {
        let address = endpoint
            .strip_prefix("https://")
            .or_else(|| endpoint.strip_prefix("http://"));
        let is_address = |address: &str| is_plain(&address.replace([':', '[', ']'], ""));
        if !address.is_some_and(is_address) || reqwest::Url::parse(endpoint).is_err() {
            return invalid(
                "ottla.tier.endpoint must be a URL such as https://HOST:PORT, without credentials",
            );
        }
    }
    let key_id = value(KEY_ID);
    if key_id.is_some_and(|id| !id.bytes().all(|byte| byte.is_ascii_graphic())) {
        return invalid(format!(
            "{KEY_ID} may contain only printable ASCII characters, without spaces"
        ));
    }
    let is_true = |key| value(key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let (kms_key, checksums, path_style) = (value(KMS_KEY), is_true(CHECKSUMS), is_true(PATH_STYLE));
    if provider != Provider::S3 && (kms_key.is_some() || checksums || !path_style) {
        return invalid(format!(
            "{KMS_KEY}, {CHECKSUMS} and {PATH_STYLE} apply only to an s3:// store. Remove them"
        ));
    }
    let file = value(CREDENTIALS_FILE);
    if file.is_some() && provider == Provider::Gcs {
        return invalid(format!(
            "a gs:// store uses {ACCOUNT_FILE} instead of {CREDENTIALS_FILE}"
        ));
    }
    if file.is_some() && (key_id.is_some() || value(SECRET).is_some() || is_true(INSTANCE)) {
        return invalid(format!(
            "{CREDENTIALS_FILE} replaces {KEY_ID}, {SECRET} and {INSTANCE}. Remove those keys"
        ));
    }
    let explicit = match provider {
        _ if file.is_some() => file.map(str::to_owned).map(Credentials::File),
        Provider::S3 | Provider::Azure => key_id
            .and_then(|_| value(SECRET))
            .map(str::to_owned)
            .map(Credentials::Secret),
        Provider::Gcs => value(ACCOUNT_FILE)
            .map(str::to_owned)
            .map(Credentials::ServiceAccountFile),
    };
    let needed = match provider {
        Provider::S3 | Provider::Azure => format!("{KEY_ID} and {SECRET}"),
        Provider::Gcs => ACCOUNT_FILE.to_owned(),
    };
    let credentials = match (explicit, is_true(INSTANCE)) {
        (Some(explicit), false) => explicit,
        (Some(_), true) => return invalid(format!("set either {needed} or {INSTANCE}=true, not both")),
        (None, true) if provider == Provider::Azure && key_id.is_none() => {
            return invalid(format!("{KEY_ID} must name the Azure storage account"));
        }
        (None, true) => Credentials::Instance,
        (None, false) => {
            return invalid(format!(
                "{URL} needs credentials: set {needed}, or {INSTANCE}=true to use those of the cloud instance"
            ));
        }
    };
    Ok(Arc::new(CloudBucket {
        provider,
        bucket: bucket.to_owned(),
        prefix: prefix.trim_matches('/').to_owned(),
        endpoint: endpoint.map(str::to_owned),
        region: value(node_keys::OTTLA_TIER_REGION.name)
            .unwrap_or_default()
            .to_owned(),
        key_id: key_id.unwrap_or_default().to_owned(),
        credentials,
        ca_file: value(CA_FILE).map(str::to_owned),
        kms_key: kms_key.map(str::to_owned),
        checksums,
        path_style,
    }))
}

/// These tests only parse. They build no client, so a broken guard cannot cause a request.
#[cfg(test)]
mod tests {
    use super::*;

    fn parse(values: &[(&str, &str)]) -> Result<Option<StoreSettings>, String> {
        let secret = values
            .iter()
            .find(|(key, _)| *key == SECRET)
            .map(|&(_, secret)| secret);
        let values = values
            .iter()
            .filter(|(key, _)| *key != SECRET)
            .map(|&(key, value)| (key.to_owned(), value.to_owned()));
        StoreSettings::of(&NodeDefaults::new(values.collect()), secret).map_err(|error| error.0)
    }

    #[test]
    fn a_cloud_store_without_complete_credentials_is_rejected() {
        for url in ["s3://bucket", "gs://bucket/prefix", "az://container"] {
            for partial in [(KEY_ID, "id"), (SECRET, "secret"), (INSTANCE, "false")] {
                assert!(
                    parse(&[(URL, url), partial])
                        .unwrap_err()
                        .contains("needs credentials"),
                    "{url}"
                );
            }
        }
        let wrong_kind = parse(&[(URL, "gs://bucket"), (KEY_ID, "id"), (SECRET, "secret")]);
        assert!(wrong_kind.unwrap_err().contains(ACCOUNT_FILE));
    }

    #[test]
    fn secrets_appear_in_no_message() {
        let endpoint = "ottla.tier.endpoint";
        let keys = [
            (URL, "s3://bucket/a/b/"),
            (KEY_ID, "id"),
            (SECRET, "hunter2"),
            (endpoint, "http://127.0.0.1:1"),
        ];
        let settings = parse(&keys).unwrap().unwrap();
        assert!(matches!(&settings.location, StoreLocation::Cloud(cloud) if cloud.prefix == "a/b"));
        assert!(!format!("{settings:?}").contains("hunter2"));
        for wrong in [
            (URL, "s3://id:hunter2@bucket"),
            (URL, "http://id:hunter2@host"),
            (endpoint, "http://id:hunter2@host"),
        ] {
            assert!(
                !parse(&[&keys[..], &[wrong]].concat())
                    .unwrap_err()
                    .contains("hunter2")
            );
        }
    }

    #[test]
    fn a_folder_needs_no_credentials() {
        for url in ["/mnt/tier", "file:///mnt/tier"] {
            let location = parse(&[(URL, url)]).unwrap().unwrap().location;
            assert_eq!(location, StoreLocation::Folder("/mnt/tier".into()));
        }
        assert_eq!(parse(&[(URL, " ")]), Ok(None));
        let off = ("remote.log.storage.system.enable", "FALSE");
        assert_eq!(parse(&[(URL, "/mnt/tier"), off]), Ok(None));
    }

    #[test]
    fn engines_get_an_azure_store_as_container_at_account() {
        let engine_url = |url, keys: &[_]| {
            parse(&[&[(URL, url)], keys].concat())
                .unwrap()
                .unwrap()
                .engine_url()
        };
        let (key, file) = (
            [(KEY_ID, "acme"), (SECRET, "secret")],
            (CREDENTIALS_FILE, "/credentials"),
        );
        assert_eq!(
            engine_url("az://lake/a/b/", &key),
            "abfss://lake@acme.dfs.core.windows.net/a/b"
        );
        assert_eq!(
            engine_url("az://lake", &[key[0], (INSTANCE, "true")]),
            "abfss://lake@acme.dfs.core.windows.net"
        );
        assert_eq!(
            engine_url(
                "az://lake/a",
                &[file, (ENDPOINT, "https://acme.blob.core.usgovcloudapi.net/")]
            ),
            "abfss://lake@acme.dfs.core.usgovcloudapi.net/a"
        );
        assert_eq!(engine_url("az://lake/a", &[file]), "az://lake/a");
        let emulator = (ENDPOINT, "http://127.0.0.1:1/acme");
        assert_eq!(
            engine_url("az://lake/a", &[key[0], key[1], emulator]),
            "az://lake/a"
        );
        assert_eq!(engine_url("s3://lake/a/", &key), "s3://lake/a");
        assert_eq!(engine_url("/mnt/tier/", &[]), "file:///mnt/tier");
    }

    #[test]
    fn a_mistyped_bucket_is_not_taken_for_a_folder() {
        for url in ["bucket/prefix", "s3:/bucket"] {
            assert!(parse(&[(URL, url)]).unwrap_err().contains("an absolute path"));
        }
        assert!(
            parse(&[(URL, "/bucket"), (KEY_ID, "id")])
                .unwrap_err()
                .contains("is a folder")
        );
    }
}
