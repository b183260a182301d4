//! A read-only Iceberg REST catalog. Its one namespace has a table for each topic with `ottla.iceberg.mode`.
//!
//! It only tells an engine where a table's files are. The engine reads them from the store with its own credentials.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use broker::clients::caller::Caller;
use broker::service::{CallerScopedBrokerService, ServiceError};
use bytes::Bytes;
use protocol::ErrorCode;
use security::acl::Operation;
use security::quota::QuotaKey;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::body::{self, BodyReader};
use crate::error::{self, RestError, RestErrorCode};
use crate::fields::to_json;
use crate::routes::query_value;
use crate::routes::{RestListener, count_request, decode_path, response};
use crate::{media, topics};

pub(crate) const ROOT: &str = "/iceberg";
const NAMESPACE: &str = "ottla";
/// Separates the levels of a namespace in a URL.
const LEVEL_SEPARATOR: char = '\u{1f}';
/// Engines call only these, and refuse a write themselves.
const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];
const QUOTA_TIMEOUT: Duration = Duration::from_secs(30);

/// A failed request. Engines choose their exception by `kind`.
#[derive(Debug)]
pub(crate) struct CatalogError {
    status: StatusCode,
    kind: &'static str,
    message: String,
}

impl CatalogError {
    fn new(status: StatusCode, kind: &'static str, message: impl Display) -> Self {
        Self {
            status,
            kind,
            // Messages quote their input, which may be large.
            message: format!("{:.1000}", message.to_string()),
        }
    }

    pub(crate) fn into_response(self) -> Response {
        let error = json!({ "message": self.message, "type": self.kind, "code": self.status.as_u16() });
        let mut response = response(
            self.status,
            media::JSON,
            to_json(&json!({ "error": error })).into(),
        );
        if self.status == StatusCode::METHOD_NOT_ALLOWED {
            let allowed = HeaderValue::from_static("GET, HEAD");
            response.headers_mut().insert(header::ALLOW, allowed);
        }
        response
    }
}

impl From<RestError> for CatalogError {
    fn from(error: RestError) -> Self {
        let kind = match error.status() {
            StatusCode::BAD_REQUEST => "BadRequestException",
            StatusCode::FORBIDDEN => "ForbiddenException",
            StatusCode::NOT_FOUND => "NoSuchTableException",
            StatusCode::SERVICE_UNAVAILABLE => "ServiceUnavailableException",
            _ => "ServiceFailureException",
        };
        Self::new(error.status(), kind, error.message)
    }
}

impl From<ServiceError> for CatalogError {
    fn from(error: ServiceError) -> Self {
        let code = match error.code() {
            ErrorCode::TopicAuthorizationFailed => RestErrorCode::Forbidden,
            ErrorCode::UnknownTopicOrPartition => RestErrorCode::TopicNotFound,
            code if code.is_retriable() => RestErrorCode::Unavailable,
            _ => RestErrorCode::Internal,
        };
        code.error(error).into()
    }
}

pub(crate) async fn handle(
    State(listener): State<Arc<RestListener>>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    request: Request,
) -> Response {
    let began = Instant::now();
    let served = serve(&listener, address, request).await;
    count_request("Iceberg.Catalog", began);
    served.unwrap_or_else(CatalogError::into_response)
}

async fn serve(
    listener: &RestListener,
    address: SocketAddr,
    mut request: Request,
) -> Result<Response, CatalogError> {
    let broker = &listener.proxy.broker;
    // No route takes a body. The reader discards it.
    drop(BodyReader::new(
        std::mem::take(request.body_mut()),
        0,
        &broker.memory,
    ));
    let (method, uri) = (request.method().clone(), request.uri().clone());
    if method != Method::GET && method != Method::HEAD {
        return Err(refuse_change(&method, uri.path()));
    }
    listener.check_browser(address, &mut request, "the Iceberg catalog")?;
    if !*listener.proxy.open.borrow() {
        return Err(error::starting().into());
    }
    let caller = Caller::over_grpc(&tonic::Request::from_http(request), &listener.name);
    let service = CallerScopedBrokerService::new(Arc::clone(broker), caller);
    service.known_view()?;
    let segments = decode_path(uri.path())?;
    let path: Vec<&str> = segments.iter().skip(1).map(|segment| &**segment).collect();
    let exists = || Ok(listener.respond(StatusCode::NO_CONTENT, media::JSON, Bytes::new(), || ()));
    let body = match path[..] {
        ["v1", "config"] => to_json(&json!({ "defaults": {}, "overrides": {}, "endpoints": ENDPOINTS })),
        ["v1", "namespaces"] => to_json(&list_namespaces(uri.query().unwrap_or_default())?),
        ["v1", "namespaces", NAMESPACE] if method == Method::HEAD => return exists(),
        ["v1", "namespaces", NAMESPACE] => to_json(&json!({ "namespace": [NAMESPACE], "properties": {} })),
        ["v1", "namespaces", NAMESPACE, "tables"] => {
            let names = service.table_names();
            let identifiers = names
                .iter()
                .map(|name| json!({ "namespace": [NAMESPACE], "name": name.as_str() }));
            to_json(&json!({ "identifiers": identifiers.collect::<Value>() }))
        }
        ["v1", "namespaces", other] | ["v1", "namespaces", other, "tables"] => {
            return Err(unknown_namespace(other));
        }
        ["v1", "namespaces", namespace, "tables", table] => {
            let topic = find_table(&service, namespace, table)?;
            if method == Method::HEAD {
                return exists();
            }
            let only_refs = query_value(uri.query().unwrap_or_default(), "snapshots")
                .is_some_and(|value| value == "refs");
            load_table(listener, &service, &topic, only_refs).await?
        }
        _ => {
            return Err(CatalogError::new(
                StatusCode::NOT_FOUND,
                "NotFoundException",
                format_args!(
                    "There is no route {}. The catalog's URL ends with {ROOT}, and it serves {ROOT}/v1/config and the \
                     namespaces and tables below {ROOT}/v1/namespaces.",
                    uri.path()
                ),
            ));
        }
    };
    Ok(listener.respond(
        StatusCode::OK,
        media::JSON,
        body::counted(&broker.memory, body)?,
        || (),
    ))
}

fn refuse_change(method: &Method, path: &str) -> CatalogError {
    let advice = if path.ends_with("/oauth/tokens") {
        "It issues no tokens: send a Basic login, or a token of your identity provider."
    } else {
        "To add rows, produce to the topic. To create a table, set the topic's ottla.iceberg.mode."
    };
    CatalogError::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "UnsupportedOperationException",
        format_args!("This catalog is read-only, and does not take the method {method}. {advice}"),
    )
}

fn unknown_namespace(name: &str) -> CatalogError {
    CatalogError::new(
        StatusCode::NOT_FOUND,
        "NoSuchNamespaceException",
        format_args!("There is no namespace {name:?}. All tables are in the namespace {NAMESPACE}."),
    )
}

fn list_namespaces(query: &str) -> Result<Value, CatalogError> {
    match query_value(query, "parent").as_deref() {
        None | Some("") => Ok(json!({ "namespaces": [[NAMESPACE]] })),
        Some(NAMESPACE) => Ok(json!({ "namespaces": [] })),
        Some(other) => Err(unknown_namespace(other)),
    }
}

/// The topic that an identifier names. Engines split `ottla.shop.orders` at its last dot, so further levels of the
/// namespace belong to the topic's name.
fn topic_of(namespace: &str, table: &str) -> Option<String> {
    let name = format!("{}.{table}", namespace.replace(LEVEL_SEPARATOR, "."));
    Some(name.strip_prefix(NAMESPACE)?.strip_prefix('.')?.to_owned())
}

/// The name of the table's topic. A table that the caller may not describe gets the same error as one that does not exist.
fn find_table(
    service: &CallerScopedBrokerService,
    namespace: &str,
    table: &str,
) -> Result<String, CatalogError> {
    let Some(topic) = topic_of(namespace, table) else {
        return Err(CatalogError {
            kind: "NoSuchTableException",
            ..unknown_namespace(namespace)
        });
    };
    if service.table_names().iter().any(|name| name.as_str() == topic) {
        Ok(topic)
    } else {
        Err(unknown_table(&topic))
    }
}

fn unknown_table(topic: &str) -> CatalogError {
    let message = format!(
        "The topic {topic:?} has no table, or you may not describe it. A table appears a few seconds after its topic has \
         ottla.iceberg.mode. `ottla tables list` shows its state."
    );
    RestErrorCode::TopicNotFound.error(message).into()
}

/// A metadata file with only its last snapshot, which is that of the table's only reference. The snapshot log stays, because
/// Java's client does not load it again with the other snapshots.
fn with_current_snapshot(metadata: &[u8]) -> Option<Bytes> {
    let mut fields: BTreeMap<&str, &RawValue> = serde_json::from_slice(metadata).ok()?;
    let snapshots: Vec<&RawValue> = serde_json::from_str(fields.get("snapshots")?.get()).ok()?;
    let current = to_raw_value(&[snapshots.last()?]).ok()?;
    fields.insert("snapshots", &current);
    Some(to_json(&fields))
}

/// The response with a table's metadata. Its size counts towards the caller's `consumer_byte_rate`.
async fn load_table(
    listener: &RestListener,
    service: &CallerScopedBrokerService,
    topic: &str,
    only_refs: bool,
) -> Result<Bytes, CatalogError> {
    let authorized = service.view().authorize_topic(topic, Operation::Read);
    authorized.map_err(|code| topics::topic_error(code, topic, Operation::Read))?;
    let waited = timeout(QUOTA_TIMEOUT, service.wait_for_quota(QuotaKey::ConsumerByteRate)).await;
    waited.map_err(|_| {
        RestErrorCode::Unavailable.error("The client has exceeded its consumer_byte_rate quota. Retry later.")
    })?;
    let loaded = service.load_table(topic).await?;
    let mut table = loaded.ok_or_else(|| unknown_table(topic))?;
    if only_refs {
        let all = table.metadata;
        let reduced = listener
            .proxy
            .parse(all.len(), move || with_current_snapshot(&all).unwrap_or(all));
        table.metadata = reduced.await;
    }
    let location = Value::from(table.metadata_location.as_str());
    let start = format!(r#"{{"metadata-location":{location},"config":{{}},"metadata":"#);
    let body = [start.as_bytes(), &table.metadata[..], b"}"].concat();
    service.charge_quota(QuotaKey::ConsumerByteRate, body.len());
    Ok(body.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_levels_of_the_namespace_belong_to_the_topic() {
        for (namespace, table, topic) in [
            ("ottla", "shop.eu.orders", Some("shop.eu.orders")),
            ("ottla.shop.eu", "orders", Some("shop.eu.orders")),
            ("ottla\u{1f}shop\u{1f}eu", "orders", Some("shop.eu.orders")),
            ("ottla2", "orders", None),
            ("default", "orders", None),
        ] {
            assert_eq!(topic_of(namespace, table).as_deref(), topic);
        }
    }
}
