//! The results of the tasks that convert many payloads. They are Protobuf, because JSON would have to escape or encode each
//! payload once more, which costs as much as converting it.

use prost::Message;
use prost::bytes::Bytes;

use super::DecodedBody;

/// One result for each payload.
#[derive(Message)]
pub(super) struct ConvertedPayloads {
    #[prost(message, repeated, tag = "1")]
    pub(super) payloads: Vec<ConvertedPayload>,
}

#[derive(Message)]
pub(super) struct ConvertedPayload {
    #[prost(bytes = "bytes", tag = "1")]
    data: Bytes,
    /// The reason why there is no data.
    #[prost(string, optional, tag = "2")]
    error: Option<String>,
    #[prost(string, optional, tag = "3")]
    message_name: Option<String>,
    /// [`DecodedBody::times`] as JSON, if there are any.
    #[prost(bytes = "vec", optional, tag = "4")]
    times: Option<Vec<u8>>,
}

impl ConvertedPayloads {
    pub(super) fn serialize(results: impl Iterator<Item = impl Into<ConvertedPayload>>) -> Vec<u8> {
        let payloads = results.map(Into::into).collect();
        Self { payloads }.encode_to_vec()
    }
}

impl From<Result<Vec<u8>, String>> for ConvertedPayload {
    fn from(result: Result<Vec<u8>, String>) -> Self {
        Self {
            error: result.as_ref().err().cloned(),
            data: result.unwrap_or_default().into(),
            ..Self::default()
        }
    }
}

impl From<DecodedBody> for ConvertedPayload {
    fn from(body: DecodedBody) -> Self {
        let times =
            (!body.times.is_empty()).then(|| serde_json::to_vec(&body.times).expect("times have no map"));
        Self {
            message_name: body.message_name,
            times,
            ..body.json.map(String::into_bytes).into()
        }
    }
}

impl ConvertedPayload {
    pub(super) fn into_bytes(self) -> Result<Bytes, String> {
        self.error.map_or(Ok(self.data), Err)
    }

    pub(super) fn into_body(mut self) -> DecodedBody {
        let times = self
            .times
            .take()
            .and_then(|times| serde_json::from_slice(&times).ok());
        DecodedBody {
            message_name: self.message_name.take(),
            times: times.unwrap_or_default(),
            // Without a copy, the last payload would keep the worker's whole response in memory.
            json: self
                .into_bytes()
                .and_then(|json| String::from_utf8(json.to_vec()).map_err(|error| error.to_string())),
        }
    }
}
