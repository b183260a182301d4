//! The work that needs a parsed schema. A small input can make it very expensive, also inside a library, so the registry only
//! describes it. A [`TaskRunner`] decides where it runs, and under which limits.

mod excerpts;
mod execution;
mod results;

use std::cell::{Cell, RefCell};

use prost::Message;
use prost::bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::compatibility::{CompatibilityLevel, StepBudget};
use crate::parsed::{Fingerprint, check_payload_size};
use crate::rows::{Layout, RowBatch, RowOptions, RowRequest};
use crate::{JsonStyle, RegistryError, RegistryErrorCode, SchemaSource, TimeField};
pub use excerpts::FieldExcerpts;
pub use execution::LoadedSchema;
use results::{ConvertedPayload, ConvertedPayloads};

/// One piece of work on a schema.
#[derive(Debug, Serialize, Deserialize)]
pub struct SchemaTask(TaskKind);

/// The kinds of task, each with the type of its result. "The data" are the bytes that accompany a task.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TaskKind {
    /// The [`SchemaAnalysis`] of a submitted schema.
    Analyze { normalize: bool, is_import: bool },
    /// The [`Fingerprint`] of a stored schema.
    Fingerprint { normalize: bool },
    /// The messages about incompatibilities with an earlier version, and the updated [`StepBudget`].
    Compare {
        earlier: SchemaSource,
        /// The version from which the new schema may inherit incompatibilities with `earlier`.
        latest: Option<Box<SchemaSource>>,
        version: i32,
        level: CompatibilityLevel,
        budget: StepBudget,
    },
    /// Another text to store, if the usual one of a Protobuf schema does not compile.
    Reprint { normalize: bool },
    /// The descriptor in Base64, if the schema is Protobuf.
    Descriptor,
    /// The name of the record in the data, if any, and whether it depends on more than the message indexes.
    RecordName,
    /// [`ConvertedPayloads`] with the JSON of each of the payloads that the data consists of.
    Decode { sizes: Vec<usize>, style: JsonStyle },
    /// The [`FieldExcerpts`] with these top-level fields of the payloads that the data consists of.
    Excerpts { sizes: Vec<usize>, names: Vec<String> },
    /// Like `Decode`, for Protobuf payloads without message indexes.
    DecodeUnframed {
        sizes: Vec<usize>,
        message: Option<String>,
        is_lossless: bool,
    },
    /// A [`RowBatch`] for the payloads that the data consists of. It has a binary format of its own.
    Rows(RowRequest),
    /// The schema's [`Layout`].
    Layout,
    /// [`ConvertedPayloads`] with the payload for each of the JSON texts that the data consists of.
    EncodeEach { id: i32, sizes: Vec<usize> },
    /// The payload in Base64 for the JSON in the data.
    Encode {
        id: i32,
        message: Option<String>,
        unframed: bool,
    },
}

impl SchemaTask {
    /// Whether the result is kept with a stored version. A request that runs out of time after such a task gets further
    /// when it is retried.
    pub fn is_indexing(&self) -> bool {
        matches!(self.0, TaskKind::Fingerprint { .. } | TaskKind::RecordName)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SchemaAnalysis {
    pub(crate) stored_text: String,
    pub(crate) fingerprint: Fingerprint,
    /// The fingerprint before normalization folded the entries of Protobuf maps.
    pub(crate) unfolded: Fingerprint,
}

/// The result of decoding a key or a value.
#[derive(Clone, Debug)]
pub struct DecodedBody {
    /// The name of a Protobuf message.
    pub message_name: Option<String>,
    /// The JSON, or the reason why there is none.
    pub json: Result<String, String>,
    /// The numbers in the JSON that are dates or times.
    pub times: Vec<TimeField>,
}

impl DecodedBody {
    /// The result for a payload that cannot be decoded.
    pub fn failed(reason: &str) -> Self {
        Self {
            message_name: None,
            json: Err(format!("{reason:.500}")),
            times: Vec::new(),
        }
    }
}

fn checked_sizes(bodies: &[&[u8]]) -> Result<Vec<usize>, RegistryError> {
    let sizes = bodies
        .iter()
        .map(|body| check_payload_size(body).map(|()| body.len()));
    sizes
        .collect::<Result<_, _>>()
        .map_err(|reason| RegistryErrorCode::TooLarge.error(reason))
}

fn invalid_response(why: impl std::fmt::Display) -> RegistryError {
    RegistryErrorCode::StoreFailure.error(format!("The schema worker's response is invalid: {why}"))
}

/// Runs the tasks of one request.
pub trait TaskRunner {
    /// Returns the result of [`LoadedSchema::execute`]. An exceeded limit is an [`RegistryErrorCode::InvalidSchema`]. Any error
    /// that says nothing about the input is [transient](RegistryError::is_transient).
    fn run(&self, source: &SchemaSource, task: &SchemaTask, data: &[u8]) -> Result<Vec<u8>, RegistryError>;
}

impl SchemaSource {
    pub(crate) fn run<T: DeserializeOwned>(
        &self,
        runner: &dyn TaskRunner,
        kind: TaskKind,
        data: &[u8],
    ) -> Result<T, RegistryError> {
        serde_json::from_slice(&runner.run(self, &SchemaTask(kind), data)?).map_err(invalid_response)
    }

    /// Runs a task whose result is [`ConvertedPayloads`].
    fn convert<T>(
        &self,
        runner: &dyn TaskRunner,
        kind: TaskKind,
        payloads: &[&[u8]],
        each: fn(ConvertedPayload) -> T,
    ) -> Result<Vec<T>, RegistryError> {
        let response = runner.run(self, &SchemaTask(kind), &payloads.concat())?;
        let converted = ConvertedPayloads::decode(Bytes::from(response)).map_err(invalid_response)?;
        if converted.payloads.len() != payloads.len() {
            return Err(invalid_response("it has the wrong number of payloads"));
        }
        Ok(converted.payloads.into_iter().map(each).collect())
    }

    /// Converts payloads without their schema ids to JSON.
    pub fn decode(
        &self,
        runner: &dyn TaskRunner,
        bodies: &[&[u8]],
        style: JsonStyle,
    ) -> Result<Vec<DecodedBody>, RegistryError> {
        let sizes = checked_sizes(bodies)?;
        self.convert(
            runner,
            TaskKind::Decode { sizes, style },
            bodies,
            ConvertedPayload::into_body,
        )
    }

    /// Like [`Self::decode`] in the readable style, but only for the top-level fields with these names.
    pub fn excerpts(
        &self,
        runner: &dyn TaskRunner,
        bodies: &[&[u8]],
        names: &[String],
    ) -> Result<FieldExcerpts, RegistryError> {
        let task = SchemaTask(TaskKind::Excerpts {
            sizes: checked_sizes(bodies)?,
            names: names.to_vec(),
        });
        FieldExcerpts::parse(&runner.run(self, &task, &bodies.concat())?)
            .ok_or_else(|| invalid_response("it has no excerpts"))
    }

    /// Converts Protobuf messages that have neither schema ids nor message indexes to JSON.
    pub fn decode_unframed(
        &self,
        runner: &dyn TaskRunner,
        bodies: &[&[u8]],
        message: Option<&str>,
        is_lossless: bool,
    ) -> Result<Vec<DecodedBody>, RegistryError> {
        let (sizes, message) = (checked_sizes(bodies)?, message.map(str::to_owned));
        self.convert(
            runner,
            TaskKind::DecodeUnframed {
                sizes,
                message,
                is_lossless,
            },
            bodies,
            ConvertedPayload::into_body,
        )
    }

    /// Converts payloads without their schema ids to rows. The error is transient if the topic has to name their Protobuf message.
    ///
    /// The batch has the first payload, and as many of the next ones as fit into `result_bytes`.
    pub fn rows(
        &self,
        runner: &dyn TaskRunner,
        bodies: &[&[u8]],
        options: &RowOptions,
        result_bytes: usize,
    ) -> Result<RowBatch, RegistryError> {
        let task = SchemaTask(TaskKind::Rows(RowRequest {
            sizes: checked_sizes(bodies)?,
            options: options.clone(),
            result_bytes,
        }));
        RowBatch::parse(runner.run(self, &task, &bodies.concat())?)
            .filter(|batch| (bodies.len().min(1)..=bodies.len()).contains(&batch.count()))
            .ok_or_else(|| RegistryErrorCode::StoreFailure.error("The schema worker's rows are invalid."))
    }

    /// Describes the order and the types of the fields in a payload.
    pub fn layout(&self, runner: &dyn TaskRunner) -> Result<Layout, RegistryError> {
        self.run(runner, TaskKind::Layout, &[])
    }

    /// Converts JSON texts to payloads with the schema id `id`. They are in the [standard form](JsonStyle::Standard).
    pub fn encode(
        &self,
        runner: &dyn TaskRunner,
        id: i32,
        texts: &[&[u8]],
    ) -> Result<Vec<Result<Bytes, String>>, RegistryError> {
        let sizes = texts.iter().map(|text| text.len()).collect();
        self.convert(
            runner,
            TaskKind::EncodeEach { id, sizes },
            texts,
            ConvertedPayload::into_bytes,
        )
    }
}

/// Runs tasks on the caller's thread, without limits on time and memory.
#[derive(Debug, Default)]
pub struct InProcessRunner(RefCell<Option<LoadedSchema>>);

impl TaskRunner for InProcessRunner {
    fn run(&self, source: &SchemaSource, task: &SchemaTask, data: &[u8]) -> Result<Vec<u8>, RegistryError> {
        let last = self.0.take().filter(|last| last.source.key() == source.key());
        let loaded = last.map_or_else(|| LoadedSchema::load(source.clone()), Ok)?;
        self.0.borrow_mut().insert(loaded).execute(task, data)
    }
}

/// The result of `work` if it needs no task. Such work need not wait for a worker.
pub fn without_tasks<T>(work: impl FnOnce(&dyn TaskRunner) -> T) -> Option<T> {
    struct RefusingRunner(Cell<bool>);
    impl TaskRunner for RefusingRunner {
        fn run(&self, _: &SchemaSource, _: &SchemaTask, _: &[u8]) -> Result<Vec<u8>, RegistryError> {
            self.0.set(true);
            Err(RegistryErrorCode::StoreFailure.error("The request needs a schema worker."))
        }
    }
    let runner = RefusingRunner(Cell::new(false));
    let result = work(&runner);
    (!runner.0.get()).then_some(result)
}
