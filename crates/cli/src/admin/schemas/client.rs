//! A client of the schema registry's REST API. It shares the connection and the login of the other admin commands.

use anyhow::{Context, bail};
use http_body_util::{BodyExt, Full, Limited};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemas::rest::MEDIA_TYPE;
use schemas::{RegistryError, SchemaDefinition};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, StatusCode, header};

use crate::admin::login::AuthenticatedChannel;
use crate::admin::{ConnectionArgs, no_response, response_of};

/// The largest response, in bytes.
const RESPONSE_BYTES: usize = 256 << 20;

/// A version of a subject, as the registry returns it.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct RegisteredSchema {
    pub(crate) subject: String,
    pub(crate) version: i32,
    pub(crate) id: i32,
    #[serde(default)]
    pub(crate) deleted: bool,
    #[serde(flatten)]
    pub(crate) definition: SchemaDefinition,
}

/// Escapes a name for a path or a query.
pub(crate) fn encoded(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

/// A connection to one broker's registry.
#[derive(Debug)]
pub(crate) struct RegistryClient(pub(in crate::admin) AuthenticatedChannel);

impl RegistryClient {
    pub(crate) async fn connect(target: &ConnectionArgs) -> anyhow::Result<Self> {
        Ok(Self(target.channel().await?))
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, target: &str) -> anyhow::Result<T> {
        self.call("GET", target, None).await
    }

    /// Sends a request. An error of the registry itself can be downcast to [`RegistryError`].
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        target: &str,
        body: Option<Value>,
    ) -> anyhow::Result<T> {
        let body = Full::from(body.map_or_default(|body| body.to_string()));
        let request = Request::builder()
            .method(method)
            .uri(target)
            .header(header::CONTENT_TYPE, MEDIA_TYPE);
        let request = request
            .body(Body::new::<Full<tonic::codegen::Bytes>>(body))
            .context("the request is not valid")?;
        let response = self
            .0
            .clone()
            .call(request)
            .await
            .map_err(|error| no_response(&error, &error.to_string()))?;
        // The channel reports a failed login as a gRPC status.
        if let Some(status) = Status::from_header_map(response.headers()) {
            response_of::<()>(Err(status))?;
        }
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES).collect().await;
        let body = body
            .map_err(|error| anyhow::anyhow!("the response did not arrive: {error}"))?
            .to_bytes();
        if status.is_success() {
            return serde_json::from_slice(&body).context("the response is not the schema registry's");
        }
        match serde_json::from_slice::<RegistryError>(&body) {
            Ok(error) => Err(error.into()),
            Err(_) if status == StatusCode::NOT_FOUND => {
                bail!("the server has no schema registry; use a broker's client port")
            }
            Err(_) => bail!("{status}: {:.500}", String::from_utf8_lossy(&body).trim()),
        }
    }
}
