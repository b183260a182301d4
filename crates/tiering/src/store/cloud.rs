//! Builds the client for a cloud's bucket, and builds it again when its credentials or its server's known demands change.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore, RetryConfig};
use parking_lot::Mutex;
use transport::http_client::{Authorities, HttpTrust};

use super::causes::with_cause;
use super::http::StoreHttp;
use super::rate_limit::RateLimitWaiter;
use super::settings::{ACCOUNT_FILE, CA_FILE, CREDENTIALS_FILE, CloudBucket, Credentials, Provider};

const MAX_FILE_BYTES: u64 = 4 << 20;

/// The variables with which ECS and EKS pass a workload's identity.
const AWS_VARIABLES: [(&str, AmazonS3ConfigKey); 7] = [
    (
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        AmazonS3ConfigKey::WebIdentityTokenFile,
    ),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    (
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        AmazonS3ConfigKey::ContainerCredentialsRelativeUri,
    ),
    (
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        AmazonS3ConfigKey::ContainerCredentialsFullUri,
    ),
    (
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
    ),
    (
        "AWS_EC2_METADATA_SERVICE_ENDPOINT",
        AmazonS3ConfigKey::MetadataEndpoint,
    ),
];

/// The variables with which AKS and Container Apps pass a workload's identity.
const AZURE_VARIABLES: [(&str, AzureConfigKey); 5] = [
    ("IDENTITY_ENDPOINT", AzureConfigKey::MsiEndpoint),
    ("AZURE_CLIENT_ID", AzureConfigKey::ClientId),
    ("AZURE_TENANT_ID", AzureConfigKey::AuthorityId),
    ("AZURE_FEDERATED_TOKEN_FILE", AzureConfigKey::FederatedTokenFile),
    ("AZURE_AUTHORITY_HOST", AzureConfigKey::AuthorityHost),
];

/// What an S3 server's errors have shown. Neither is the default, because other servers reject checksum headers, and single
/// deletions are slow.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct ServerDemands {
    checksums: bool,
    single_deletions: bool,
}

/// Everything about a client that can change while the broker runs. It holds secrets, and must not be printed.
#[derive(Clone, PartialEq, Eq)]
struct ClientInputs {
    credentials: String,
    authorities: String,
    demands: ServerDemands,
}

/// An explicit key. Without one, the library would ask a metadata service.
struct AccessKey<'a> {
    id: &'a str,
    secret: &'a str,
    /// S3's session token, or Azure's shared access signature.
    token: Option<&'a str>,
}

pub(super) struct CloudConnector {
    cloud: Arc<CloudBucket>,
    demands: Mutex<ServerDemands>,
    built_from: Mutex<Option<ClientInputs>>,
    pub(super) rate_limits: RateLimitWaiter,
}

fn read_file(key: &str, path: &str) -> Result<String, String> {
    let mut text = String::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_string(&mut text));
    read.map(|_| text)
        .map_err(|error| format!("cannot read {key}={path}: {error}"))
}

/// Parses `ottla.tier.credentials.file`. No error quotes the file.
fn parse_key(text: &str, provider: Provider) -> Result<AccessKey<'_>, String> {
    let token_name = if provider == Provider::Azure {
        "sas.token"
    } else {
        "session.token"
    };
    let (names, mut values) = (["access.key.id", "secret.access.key", token_name], [None; 3]);
    for (number, line) in (1_u32..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = line.split_once('=').unwrap_or_default();
        let (index, value) = (names.iter().position(|known| *known == name.trim()), value.trim());
        match index.filter(|_| !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_graphic())) {
            Some(index) => values[index] = Some(value),
            None => {
                return Err(format!(
                    "line {number} of {CREDENTIALS_FILE} must be NAME=VALUE in printable ASCII, with one of the names {}",
                    names.join(", ")
                ));
            }
        }
    }
    match values {
        [Some(id), Some(secret), token] => Ok(AccessKey { id, secret, token }),
        [Some(id), None, token @ Some(_)] if provider == Provider::Azure => Ok(AccessKey {
            id,
            secret: "",
            token,
        }),
        _ => Err(format!(
            "{CREDENTIALS_FILE} needs the lines access.key.id= and secret.access.key="
        )),
    }
}

impl CloudConnector {
    pub(super) fn new(cloud: Arc<CloudBucket>) -> Self {
        Self {
            cloud,
            demands: Mutex::default(),
            built_from: Mutex::default(),
            rate_limits: RateLimitWaiter::default(),
        }
    }

    /// Notes what a failed request shows about the server.
    pub(super) fn learn(&self, operation: &str, error: &str) {
        let (error, mut demands) = (error.to_ascii_lowercase(), self.demands.lock());
        let mentions = |words: &[&str]| {
            self.cloud.provider == Provider::S3 && words.iter().any(|word| error.contains(word))
        };
        demands.checksums |=
            operation == "write" && mentions(&["content-md5", "contentmd5", "x-amz-checksum", "object lock"]);
        demands.single_deletions |= operation == "delete"
            && mentions(&[
                "400 bad request",
                "405 method",
                "501 not implemented",
                "notimplemented",
            ])
            && !mentions(&["expiredtoken"]);
    }

    /// Builds a client, unless it would equal the last one. It sends no request. Blocks on the disk.
    pub(super) fn connect_if_changed(&self) -> Result<Option<Arc<dyn ObjectStore>>, String> {
        let demands = *self.demands.lock();
        let inputs = ClientInputs {
            credentials: match &self.cloud.credentials {
                Credentials::File(path) => read_file(CREDENTIALS_FILE, path)?,
                Credentials::ServiceAccountFile(path) => read_file(ACCOUNT_FILE, path)?,
                Credentials::Secret(_) | Credentials::Instance => String::new(),
            },
            authorities: match &self.cloud.ca_file {
                Some(path) => read_file(CA_FILE, path)?,
                None => String::new(),
            },
            demands,
        };
        let mut built_from = self.built_from.lock();
        if built_from.as_ref() == Some(&inputs) {
            return Ok(None);
        }
        let store = self.connect(&inputs)?;
        *built_from = Some(inputs);
        Ok(Some(store))
    }

    fn connect(&self, inputs: &ClientInputs) -> Result<Arc<dyn ObjectStore>, String> {
        let cloud = &*self.cloud;
        let key = match &cloud.credentials {
            Credentials::Secret(secret) => Some(AccessKey {
                id: &cloud.key_id,
                secret,
                token: None,
            }),
            Credentials::File(_) => Some(parse_key(&inputs.credentials, cloud.provider)?),
            Credentials::ServiceAccountFile(_) | Credentials::Instance => None,
        };
        let is_plaintext = cloud
            .endpoint
            .as_ref()
            .is_some_and(|url| url.starts_with("http://"));
        let options = ClientOptions::new().with_allow_http(is_plaintext);
        let authorities = match &cloud.ca_file {
            Some(path) => Authorities::from_pem(&inputs.authorities)
                .map_err(|error| format!("{CA_FILE}={path} {error}"))?,
            None => Authorities::default(),
        };
        let http = StoreHttp {
            trust: HttpTrust::read(authorities).map_err(|error| error.to_string())?,
            rate_limits: self.rate_limits.clone(),
        };
        build(cloud, inputs, key, options, http).map_err(|error| with_cause(&error))
    }
}

fn build(
    cloud: &CloudBucket,
    inputs: &ClientInputs,
    key: Option<AccessKey<'_>>,
    options: ClientOptions,
    http: StoreHttp,
) -> Result<Arc<dyn ObjectStore>, object_store::Error> {
    // Callers retry too, and must learn of an outage soon. A transfer may break late on a slow link, so the time is limited only
    // because a retry has the first attempt's signature.
    let retry = RetryConfig {
        max_retries: 3,
        retry_timeout: Duration::from_mins(5),
        ..RetryConfig::default()
    };
    let prefix = Path::parse(&cloud.prefix)?;
    Ok(match cloud.provider {
        Provider::S3 => {
            let builder = s3(cloud, key, inputs.demands)
                .with_client_options(options)
                .with_http_connector(http);
            Arc::new(PrefixStore::new(builder.with_retry(retry).build()?, prefix))
        }
        Provider::Gcs => {
            let builder = gcs(cloud, &inputs.credentials)
                .with_client_options(options)
                .with_http_connector(http);
            Arc::new(PrefixStore::new(builder.with_retry(retry).build()?, prefix))
        }
        Provider::Azure => {
            let builder = azure(cloud, key)
                .with_client_options(options)
                .with_http_connector(http);
            Arc::new(PrefixStore::new(builder.with_retry(retry).build()?, prefix))
        }
    })
}

fn s3(cloud: &CloudBucket, key: Option<AccessKey<'_>>, demands: ServerDemands) -> AmazonS3Builder {
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&cloud.bucket)
        .with_region(&cloud.region)
        .with_virtual_hosted_style_request(!cloud.path_style)
        // AWS reserves this ending for directory buckets, which have their own endpoint and login.
        .with_s3_express(cloud.endpoint.is_none() && cloud.bucket.ends_with("--x-s3"))
        .with_disable_bulk_delete(demands.single_deletions);
    if let Some(endpoint) = &cloud.endpoint {
        builder = builder.with_endpoint(endpoint.trim_end_matches('/'));
    }
    if let Some(kms_key) = &cloud.kms_key {
        builder = builder.with_sse_kms_encryption(kms_key);
    }
    if cloud.checksums || demands.checksums {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(key) = key {
        builder = builder
            .with_access_key_id(key.id)
            .with_secret_access_key(key.secret);
        return match key.token {
            Some(token) => builder.with_token(token),
            None => builder,
        };
    }
    for (variable, key) in AWS_VARIABLES {
        if let Ok(value) = std::env::var(variable) {
            builder = builder.with_config(key, value);
        }
    }
    builder
}

fn gcs(cloud: &CloudBucket, account: &str) -> GoogleCloudStorageBuilder {
    let mut builder = GoogleCloudStorageBuilder::new().with_bucket_name(&cloud.bucket);
    if let Some(endpoint) = &cloud.endpoint {
        builder = builder.with_base_url(endpoint);
    }
    if cloud.credentials != Credentials::Instance {
        return builder.with_service_account_key(account);
    }
    match std::env::var("GOOGLE_APPLICATION_CREDENTIALS") {
        Ok(path) => builder.with_application_credentials(path),
        Err(_) => builder,
    }
}

fn azure(cloud: &CloudBucket, key: Option<AccessKey<'_>>) -> MicrosoftAzureBuilder {
    let mut builder = MicrosoftAzureBuilder::new().with_container_name(&cloud.bucket);
    if let Some(endpoint) = &cloud.endpoint {
        builder = builder.with_endpoint(endpoint.clone());
    }
    if let Some(key) = key {
        return match key.token {
            Some(signature) => builder
                .with_account(key.id)
                .with_config(AzureConfigKey::SasKey, signature),
            None => builder.with_account(key.id).with_access_key(key.secret),
        };
    }
    for (variable, key) in AZURE_VARIABLES {
        if let Ok(value) = std::env::var(variable) {
            // AKS ends the authority's URL with a slash, and the library adds another.
            builder = builder.with_config(key, value.trim_end_matches('/'));
        }
    }
    builder.with_account(&cloud.key_id)
}

/// These tests only parse. They build no client, so a broken guard cannot cause a request.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_credentials_file_is_an_error_that_quotes_no_secret() {
        let text = "# rotated hourly\naccess.key.id = id\nsecret.access.key=hunter2==\nsession.token=t\n";
        let key = parse_key(text, Provider::S3).unwrap();
        assert_eq!((key.id, key.secret, key.token), ("id", "hunter2==", Some("t")));
        assert!(parse_key("access.key.id=account\nsas.token=sv=1&sig=2", Provider::Azure).is_ok());
        for wrong in [
            "",
            "hunter2",
            "hunter2=",
            "access.key.id=id\nsession.token=hunter2",
            "access.key.id=hunter2 x",
        ] {
            assert!(
                parse_key(wrong, Provider::S3).is_err_and(|error| !error.contains("hunter2")),
                "{wrong}"
            );
        }
    }
}
