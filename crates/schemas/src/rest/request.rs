//! Parses the method, path, query and body of a request, and states the permissions that it needs.

use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::json::excerpt;
use crate::limits::SUBJECT_BYTES;
use crate::payload::SchemaIdentifier;
use crate::registry::{RegistryMode, SubjectConfig, SubmittedSchema, VersionSelector};
use crate::{RegistryError, RegistryErrorCode, subject};

/// The first segments of the API's paths. `associations` has no routes, but serializers expect the API's own 404 there.
pub const ROUTE_ROOTS: [&str; 7] = [
    "associations",
    "compatibility",
    "config",
    "contexts",
    "mode",
    "schemas",
    "subjects",
];
/// The most query parameters in a request.
const MAX_PARAMETERS: usize = 64;
/// The most objects, arrays and members in a request's body, outside the schema's text.
const MAX_BODY_PARTS: usize = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IdView {
    Whole,
    Text,
    Subjects,
    Versions,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum VersionView {
    Whole,
    Text,
    Referrers,
}

/// The body of a request to encode a key or a value.
#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EncodingInput {
    /// It is a string, so that the client's JSON library cannot round its numbers.
    pub(super) json: String,
    /// A Protobuf message other than the first.
    pub(super) message: Option<String>,
    /// Whether to omit the schema id and the message indexes.
    #[serde(default)]
    pub(super) unframed: bool,
}

#[derive(Debug)]
pub(super) enum Operation {
    Types,
    Contexts,
    Subjects,
    Schemas,
    ById(SchemaIdentifier, IdView),
    Versions,
    Version(VersionSelector, VersionView),
    LatestWithMetadata,
    LookUp(SubmittedSchema),
    TestCompatibility(Option<VersionSelector>, SubmittedSchema),
    Register(SubmittedSchema),
    Encode(VersionSelector, EncodingInput),
    DeleteVersion(VersionSelector),
    DeleteSubject,
    GetConfig,
    SetConfig(SubjectConfig),
    DeleteConfig,
    GetMode,
    SetMode(RegistryMode),
    DeleteMode,
}

/// A permission that a request needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequiredPermission {
    /// To read a subject.
    Read(String),
    /// To register a schema under a subject.
    Register(String),
    /// To delete a subject or its versions.
    Delete(String),
    /// To change a subject's settings.
    Configure(String),
    /// To change the settings of the registry or of a context, or to start an import, which can choose any id.
    ConfigureRegistry,
}

/// The decoded parameters of a query.
#[derive(Debug, Default)]
pub(super) struct QueryParameters(Vec<(String, String)>);

impl QueryParameters {
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0
            .iter()
            .filter(move |(key, _)| key == name)
            .map(|(_, value)| value.as_str())
    }

    pub(super) fn get(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    pub(super) fn flag(&self, name: &'static str) -> bool {
        self.get(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Applies `offset` and `limit`. A negative limit means none.
    pub(super) fn page<I: Iterator>(
        &self,
        items: I,
    ) -> Result<impl Iterator<Item = I::Item> + use<I>, RegistryError> {
        let number = |name| {
            let number = self.get(name).map(|text| {
                let not_a_number =
                    |_| RegistryErrorCode::BadRequest.error(format!("{name}={text:?} is not a number."));
                text.parse::<i64>().map_err(not_a_number)
            });
            Ok::<_, RegistryError>(
                number
                    .transpose()?
                    .and_then(|number| usize::try_from(number).ok()),
            )
        };
        Ok(items
            .skip(number("offset")?.unwrap_or(0))
            .take(number("limit")?.unwrap_or(usize::MAX)))
    }
}

/// A valid request to the REST API.
#[derive(Debug)]
pub struct RestRequest {
    pub(super) operation: Operation,
    /// The subject or the context in the path, or else empty.
    pub(super) subject: String,
    pub(super) query: QueryParameters,
}

fn decode(text: &str) -> Result<String, RegistryError> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded
        .map_err(|_| RegistryErrorCode::BadRequest.error("The URL is not UTF-8."))?
        .into_owned())
}

fn fields(body: &[u8]) -> Result<Map<String, Value>, RegistryError> {
    let malformed =
        |reason| RegistryErrorCode::BadRequest.error(format!("The request's body is invalid: {reason}"));
    let text = str::from_utf8(body).map_err(|error| malformed(error.to_string()))?;
    if crate::json::Outline::of(text).parts > MAX_BODY_PARTS {
        return Err(malformed(format!(
            "it has more than {MAX_BODY_PARTS} objects, arrays and members"
        )));
    }
    match crate::json::parse(text).map_err(malformed)? {
        Value::Object(fields) => Ok(fields),
        other => Err(RegistryErrorCode::InvalidBody.error(format!(
            "The request's body must be an object, not {}.",
            excerpt(&other)
        ))),
    }
}

fn submitted(body: &[u8]) -> Result<SubmittedSchema, RegistryError> {
    let fields = fields(body)?;
    if !fields.get("schema").is_some_and(Value::is_string) {
        return Err(RegistryError::invalid_schema(
            "the request needs a field \"schema\" with the schema as a string",
        ));
    }
    typed(fields)
}

fn typed<T: DeserializeOwned>(fields: Map<String, Value>) -> Result<T, RegistryError> {
    let parsed = serde_json::from_value(fields.into());
    parsed.map_err(|error| RegistryErrorCode::InvalidBody.error(format!("Invalid request: {error}.")))
}

/// Parses the name of a compatibility level or of a mode, in any case.
fn named<T: DeserializeOwned>(value: &Value) -> Option<T> {
    serde_json::from_value(value.as_str()?.to_ascii_uppercase().into()).ok()
}

fn config(body: &[u8]) -> Result<SubjectConfig, RegistryError> {
    let mut config = SubjectConfig::default();
    let invalid_level = || {
        RegistryErrorCode::InvalidCompatibility.error(
            "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, \
             forward_transitive, and full_transitive",
        )
    };
    for (name, value) in fields(body)? {
        match (name.as_str(), &value) {
            (_, Value::Null) => {}
            ("compatibility" | "compatibilityLevel", _) => {
                config.compatibility_level = Some(named(&value).ok_or_else(invalid_level)?);
            }
            ("normalize", Value::Bool(normalize)) => config.normalize = Some(*normalize),
            ("compatibilityGroup", Value::String(group)) if group.len() <= SUBJECT_BYTES => {
                config.compatibility_group = Some(group.clone());
            }
            // Some clients send every option that they know, with its neutral value.
            (_, Value::Bool(false)) => {}
            _ => {
                return Err(RegistryErrorCode::InvalidBody.error(format!(
                    "The setting {name:?} = {} is not supported. The settings are compatibility, normalize (a boolean) and \
                     compatibilityGroup (a name).",
                    excerpt(&value)
                )));
            }
        }
    }
    if config == SubjectConfig::default() {
        return Err(invalid_level());
    }
    Ok(config)
}

fn mode(body: &[u8]) -> Result<RegistryMode, RegistryError> {
    let message = "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.";
    fields(body)?
        .get("mode")
        .and_then(named)
        .ok_or_else(|| RegistryErrorCode::InvalidMode.error(message))
}

/// The operation and the subject of a route, or `None` if there is no such route for this method.
fn route<'a>(
    method: &str,
    path: &[&'a str],
    body: &[u8],
) -> Result<Option<(Operation, &'a str)>, RegistryError> {
    Ok(Some(match (method, path) {
        ("GET", ["contexts"]) => (Operation::Contexts, ""),
        ("GET", ["subjects"]) => (Operation::Subjects, ""),
        ("GET", ["schemas"]) => (Operation::Schemas, ""),
        ("GET", ["schemas", "types"]) => (Operation::Types, ""),
        ("GET", ["schemas", kind @ ("ids" | "guids"), id, view @ ..]) => {
            let view = match view {
                [] => IdView::Whole,
                ["schema"] => IdView::Text,
                ["subjects"] => IdView::Subjects,
                ["versions"] => IdView::Versions,
                _ => return Ok(None),
            };
            let identifier = match *kind {
                "ids" => id.parse().ok().map(SchemaIdentifier::Id),
                _ => id.parse().ok().map(SchemaIdentifier::Guid),
            };
            let Some(identifier) = identifier else {
                return Ok(None);
            };
            (Operation::ById(identifier, view), "")
        }
        ("GET", ["subjects", subject, "versions"]) => (Operation::Versions, subject),
        ("GET", ["subjects", subject, "metadata"]) => (Operation::LatestWithMetadata, subject),
        ("GET", ["subjects", subject, "versions", version, view @ ..]) => {
            let view = match view {
                [] => VersionView::Whole,
                ["schema"] => VersionView::Text,
                ["referencedby"] => VersionView::Referrers,
                _ => return Ok(None),
            };
            (Operation::Version(version.parse()?, view), subject)
        }
        ("POST", ["subjects", subject]) => (Operation::LookUp(submitted(body)?), subject),
        ("POST", ["subjects", subject, "versions"]) => (Operation::Register(submitted(body)?), subject),
        ("POST", ["subjects", subject, "versions", version, "encode"]) => (
            Operation::Encode(version.parse()?, typed(fields(body)?)?),
            subject,
        ),
        ("DELETE", ["subjects", subject]) => (Operation::DeleteSubject, subject),
        ("DELETE", ["subjects", subject, "versions", version]) => {
            (Operation::DeleteVersion(version.parse()?), subject)
        }
        ("POST", ["compatibility", "subjects", subject, "versions", version @ ..]) if version.len() <= 1 => {
            let version = version.first().map(|version| version.parse()).transpose()?;
            (Operation::TestCompatibility(version, submitted(body)?), subject)
        }
        (_, [setting, subject @ ..]) if subject.len() <= 1 => {
            let operation = match (method, *setting) {
                ("GET", "config") => Operation::GetConfig,
                ("PUT", "config") => Operation::SetConfig(config(body)?),
                ("DELETE", "config") => Operation::DeleteConfig,
                ("GET", "mode") => Operation::GetMode,
                ("PUT", "mode") => Operation::SetMode(mode(body)?),
                ("DELETE", "mode") => Operation::DeleteMode,
                _ => return Ok(None),
            };
            (operation, subject.first().copied().unwrap_or_default())
        }
        _ => return Ok(None),
    }))
}

/// The kinds of change that a request can make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegistryChange {
    /// It registers a schema.
    Register,
    /// It deletes one version of a subject.
    DeleteVersion,
    /// It deletes a subject.
    DeleteSubject,
    /// It sets or deletes a compatibility level.
    Compatibility,
    /// It sets or deletes a mode.
    Mode,
}

impl RestRequest {
    /// Parses a request. `target` is the path and the query.
    pub fn parse(method: &str, target: &str, body: &[u8]) -> Result<Self, RegistryError> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let segments = path
            .trim_matches('/')
            .split('/')
            .map(decode)
            .collect::<Result<Vec<_>, _>>()?;
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
        // A client selects a context by adding `/contexts/NAME` to the registry's URL.
        let (context, segments) = match &segments[..] {
            ["contexts", context, rest @ ..] if !rest.is_empty() => (
                Some(format!(".{}", context.trim_matches(':').trim_start_matches('.'))),
                rest,
            ),
            all => (None, all),
        };
        let Some((operation, subject)) = route(method, segments, body)?.filter(|_| !segments.contains(&""))
        else {
            let has_other_method = ["GET", "POST", "DELETE"]
                .iter()
                .any(|other| !matches!(route(other, segments, b""), Ok(None)));
            return Err(if has_other_method && !segments.contains(&"") {
                RegistryErrorCode::MethodNotAllowed.error("HTTP 405 Method Not Allowed")
            } else {
                RegistryErrorCode::UnknownRoute.error("HTTP 404 Not Found")
            });
        };
        // The library would replace invalid bytes, and so name another subject.
        decode(query)?;
        let parameters = form_urlencoded::parse(query.as_bytes()).into_owned();
        let parameters: Vec<_> = parameters.take(MAX_PARAMETERS + 1).collect();
        if parameters.len() > MAX_PARAMETERS {
            return Err(RegistryErrorCode::BadRequest
                .error(format!("A query may have at most {MAX_PARAMETERS} parameters.")));
        }
        let mut query = QueryParameters(parameters);
        if let Some(context) = &context {
            for name in ["subject", "subjectPrefix"] {
                let given = query.get(name).unwrap_or_default();
                let given = given.strip_prefix(":*:").unwrap_or(given);
                let qualified = if given.starts_with(":.") {
                    given.to_owned()
                } else {
                    format!(":{context}:{given}")
                };
                query.0.insert(0, (name.to_owned(), qualified));
            }
        }
        let subject = subject::of_reference(context.as_deref().unwrap_or(subject::DEFAULT_CONTEXT), subject);
        // Otherwise the request would be authorized and checked for one subject, and stored under another.
        if subject::canonical(&subject) != subject {
            let message =
                format!("The specified subject {subject:?} is not valid: contexts cannot be nested.");
            return Err(RegistryErrorCode::InvalidSubject.error(message));
        }
        Ok(Self {
            operation,
            subject,
            query,
        })
    }

    /// The subject or the context in the path. It is empty if there is none.
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Whether the query sets this parameter to `true`.
    pub fn has_flag(&self, name: &'static str) -> bool {
        self.query.flag(name)
    }

    /// What the request changes, or `None` if it only reads.
    pub fn change(&self) -> Option<RegistryChange> {
        Some(match self.operation {
            Operation::Register(_) => RegistryChange::Register,
            Operation::DeleteVersion(_) => RegistryChange::DeleteVersion,
            Operation::DeleteSubject => RegistryChange::DeleteSubject,
            Operation::SetConfig(_) | Operation::DeleteConfig => RegistryChange::Compatibility,
            Operation::SetMode(_) | Operation::DeleteMode => RegistryChange::Mode,
            Operation::Types
            | Operation::Contexts
            | Operation::Subjects
            | Operation::Schemas
            | Operation::ById(..)
            | Operation::Versions
            | Operation::Version(..)
            | Operation::LatestWithMetadata
            | Operation::LookUp(_)
            | Operation::TestCompatibility(..)
            | Operation::Encode(..)
            | Operation::GetConfig
            | Operation::GetMode => return None,
        })
    }

    /// Whether the request may be sent again after an attempt with an unknown outcome.
    pub fn is_repeatable(&self) -> bool {
        !matches!(
            self.operation,
            Operation::DeleteVersion(_)
                | Operation::DeleteSubject
                | Operation::DeleteConfig
                | Operation::DeleteMode
        )
    }

    /// Whether the request fetches one schema by its id or GUID. An id never changes its meaning, so a registry that
    /// has the id need not be current.
    pub fn is_lookup_by_id(&self) -> bool {
        matches!(self.operation, Operation::ById(_, IdView::Whole | IdView::Text))
            && !self.query.flag("fetchMaxId")
            && !self.query.flag("includeSubjects")
    }

    /// Whether a Protobuf schema is to be returned as a descriptor, for which it must be compiled.
    pub(super) fn wants_descriptor(&self) -> bool {
        self.query.get("format") == Some("serialized")
    }

    /// The permissions that the caller needs.
    pub fn permissions(&self) -> Vec<RequiredPermission> {
        let subject = self.subject.clone();
        let (context, name) = subject::split(&self.subject);
        let own = match &self.operation {
            Operation::Types
            | Operation::Contexts
            | Operation::Subjects
            | Operation::Schemas
            | Operation::ById(..) => None,
            // These settings apply to every subject, so every client may know them.
            Operation::GetConfig | Operation::GetMode if name.is_empty() => None,
            Operation::Versions
            | Operation::Version(..)
            | Operation::LatestWithMetadata
            | Operation::Encode(..)
            | Operation::LookUp(_)
            | Operation::TestCompatibility(..)
            | Operation::GetConfig
            | Operation::GetMode => Some(RequiredPermission::Read(subject)),
            Operation::Register(_) => Some(RequiredPermission::Register(subject)),
            Operation::DeleteVersion(_) | Operation::DeleteSubject => {
                Some(RequiredPermission::Delete(subject))
            }
            Operation::SetMode(RegistryMode::Import) => Some(RequiredPermission::ConfigureRegistry),
            Operation::SetConfig(_)
            | Operation::DeleteConfig
            | Operation::SetMode(_)
            | Operation::DeleteMode => Some(if name.is_empty() {
                RequiredPermission::ConfigureRegistry
            } else {
                RequiredPermission::Configure(subject)
            }),
        };
        let references = match &self.operation {
            Operation::LookUp(submitted)
            | Operation::TestCompatibility(_, submitted)
            | Operation::Register(submitted) => &submitted.definition.references[..],
            _ => &[],
        };
        let referenced = references
            .iter()
            .map(|reference| subject::of_reference(context, &reference.subject));
        own.into_iter()
            .chain(referenced.map(RequiredPermission::Read))
            .collect()
    }
}
