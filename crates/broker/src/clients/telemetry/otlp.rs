//! Decodes the payload of PushTelemetry: OpenTelemetry's `MetricsData` (OTLP 1.0), optionally compressed.
//!
//! Only gauges and sums are kept, because Kafka's clients send no other kind.

use std::collections::BTreeMap;
use std::io::Read;

use prost::Message;
use protocol::ErrorCode;
use protocol::batch::Compression;
use protocol::grpc::footprint::{DecodedFieldMemoryCost, exceeds};
use protocol::records::{self, DecompressionLimits};

use crate::clients::caller::printable;

/// Kafka's codes of the accepted compression types in order of preference: Zstandard, LZ4, gzip and Snappy.
pub const ACCEPTED_COMPRESSION: [i8; 4] = [4, 3, 1, 2];
/// The limit for a decompressed payload, unless `telemetry.max.bytes` is higher.
pub const MAX_DECOMPRESSED_BYTES: usize = 4 << 20;
/// The limit for the memory that a decoded payload's lists use. An empty element takes only two bytes on the wire.
const MAX_DECODED_BYTES: usize = 16 << 20;
/// The maximum number of series that are kept from one push.
pub const MAX_SERIES_PER_CLIENT: usize = 2_000;
/// The maximum size of a series' name and attributes together, and of the client's own attributes.
pub const MAX_SERIES_BYTES: usize = 512;
/// The maximum number of attributes of a series or of the client.
const MAX_ATTRIBUTES: usize = 8;
/// OTLP's code for a sum that counts from a fixed start.
const CUMULATIVE: i32 = 2;

/// Attributes, sorted by key. Keys are unique and consist of ASCII letters, digits and `_`. Values are not empty and
/// have no control characters.
pub type Attributes = Vec<(String, String)>;

/// The metrics of one push.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PushedMetrics {
    /// The attributes of the client as a whole, such as `group_id`.
    pub attributes: Attributes,
    /// The series, sorted by name and attributes, without duplicates.
    pub series: Vec<PushedSeries>,
    /// The number of requested data points that were not kept, because of a limit or an unsupported kind.
    pub dropped: usize,
}

/// The latest value of one series.
#[derive(Clone, Debug, PartialEq)]
pub struct PushedSeries {
    /// The metric's name, such as `org.apache.kafka.producer.record.send.total`.
    pub name: String,
    /// The data point's attributes.
    pub attributes: Attributes,
    /// The value, which is finite.
    pub value: f64,
    /// Whether the value is a cumulative sum that never decreases.
    pub is_counter: bool,
}

/// The compression type with this code.
pub(super) fn compression(code: i8) -> Result<Compression, ErrorCode> {
    Ok(match code {
        0 => Compression::None,
        1 => Compression::Gzip,
        2 => Compression::Snappy,
        3 => Compression::Lz4,
        4 => Compression::Zstd,
        _ => return Err(ErrorCode::UnsupportedCompressionType),
    })
}

/// Decompresses a payload to at most `limit` bytes.
pub fn decompress(code: i8, payload: &[u8], limit: usize) -> Result<Vec<u8>, ErrorCode> {
    let (compression, mut plain) = (compression(code)?, Vec::new());
    // A client without metrics to report may send no bytes, whatever its compression type.
    if !payload.is_empty() {
        records::decompress_leniently(compression, payload, DecompressionLimits::STORED)
            .and_then(|reader| reader.take(limit as u64 + 1).read_to_end(&mut plain))
            .map_err(|_| ErrorCode::InvalidRecord)?;
    }
    if plain.len() > limit {
        return Err(ErrorCode::TelemetryTooLarge);
    }
    Ok(plain)
}

/// Decodes a decompressed payload, and keeps the metrics whose names start with one of `prefixes`. `*` keeps all.
pub fn decode(plain: &[u8], prefixes: &[String]) -> Result<PushedMetrics, ErrorCode> {
    if exceeds(plain, METRICS_DATA, MAX_DECODED_BYTES) {
        return Err(ErrorCode::TelemetryTooLarge);
    }
    let data = MetricsData::decode(plain).map_err(|_| ErrorCode::InvalidRecord)?;
    let is_requested = |metric: &&Metric| {
        prefixes
            .iter()
            .any(|prefix| prefix == "*" || metric.name.starts_with(prefix))
    };
    let scopes = data
        .resource_metrics
        .iter()
        .flat_map(|resource| &resource.scope_metrics);
    let (mut series, mut dropped) = (BTreeMap::new(), 0);
    for metric in scopes.flat_map(|scope| &scope.metrics).filter(is_requested) {
        let Some(points) = metric.sum.as_ref().or(metric.gauge.as_ref()) else {
            dropped += 1;
            continue;
        };
        let is_counter = metric.sum.is_some() && points.is_monotonic && points.temporality == CUMULATIVE;
        let name = printable(&metric.name);
        for point in &points.values {
            // The Java client reports NaN for an average without samples.
            let value = point.as_double.or_else(|| point.as_int.map(|value| value as f64));
            let Some(value) = value.filter(|value| value.is_finite()) else {
                continue;
            };
            match attributes(&point.attributes, metric.name.len()) {
                Some(attributes) if series.len() < MAX_SERIES_PER_CLIENT && !name.is_empty() => {
                    series.insert((name.clone(), attributes), (value, is_counter));
                }
                _ => dropped += 1,
            }
        }
    }
    let resource = data
        .resource_metrics
        .iter()
        .find_map(|metrics| metrics.resource.as_ref());
    let series = series
        .into_iter()
        .map(|((name, attributes), (value, is_counter))| PushedSeries {
            name,
            attributes,
            value,
            is_counter,
        });
    Ok(PushedMetrics {
        attributes: resource
            .and_then(|resource| attributes(&resource.attributes, 0))
            .unwrap_or_default(),
        series: series.collect(),
        dropped,
    })
}

/// Converts attributes. `None` if there are too many, or if they exceed [`MAX_SERIES_BYTES`] together with `used` bytes.
fn attributes(pairs: &[KeyValue], mut used: usize) -> Option<Attributes> {
    if pairs.len() > MAX_ATTRIBUTES {
        return None;
    }
    let mut converted = BTreeMap::new();
    for pair in pairs {
        let value = pair
            .value
            .as_ref()
            .and_then(AnyValue::text)
            .map(|value| printable(&value));
        // Prometheus treats an empty label as a missing one.
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            used += pair.key.len() + value.len();
            converted.insert(
                pair.key
                    .replace(|letter: char| !letter.is_ascii_alphanumeric(), "_"),
                value,
            );
        }
    }
    (used <= MAX_SERIES_BYTES).then(|| converted.into_iter().collect())
}

// The fields of OTLP's messages that are read. The decoder skips all others.

#[derive(Clone, PartialEq, Message)]
pub(super) struct MetricsData {
    #[prost(message, repeated, tag = "1")]
    pub(super) resource_metrics: Vec<ResourceMetrics>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ResourceMetrics {
    #[prost(message, optional, tag = "1")]
    pub(super) resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    pub(super) scope_metrics: Vec<ScopeMetrics>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Resource {
    #[prost(message, repeated, tag = "1")]
    pub(super) attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    pub(super) metrics: Vec<Metric>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Metric {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, optional, tag = "5")]
    pub(super) gauge: Option<DataPoints>,
    #[prost(message, optional, tag = "7")]
    pub(super) sum: Option<DataPoints>,
}

/// OTLP's `Sum`, or its `Gauge`, which has only the first field.
#[derive(Clone, PartialEq, Message)]
pub(super) struct DataPoints {
    #[prost(message, repeated, tag = "1")]
    pub(super) values: Vec<NumberDataPoint>,
    #[prost(int32, tag = "2")]
    pub(super) temporality: i32,
    #[prost(bool, tag = "3")]
    pub(super) is_monotonic: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct NumberDataPoint {
    #[prost(double, optional, tag = "4")]
    pub(super) as_double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    pub(super) as_int: Option<i64>,
    #[prost(message, repeated, tag = "7")]
    pub(super) attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct KeyValue {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(message, optional, tag = "2")]
    pub(super) value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct AnyValue {
    #[prost(string, optional, tag = "1")]
    pub(super) string: Option<String>,
    #[prost(bool, optional, tag = "2")]
    pub(super) boolean: Option<bool>,
    #[prost(int64, optional, tag = "3")]
    pub(super) int: Option<i64>,
    #[prost(double, optional, tag = "4")]
    pub(super) double: Option<f64>,
}

impl AnyValue {
    fn text(&self) -> Option<String> {
        (self.string.clone())
            .or_else(|| self.boolean.map(|value| value.to_string()))
            .or_else(|| self.int.map(|value| value.to_string()))
            .or_else(|| self.double.map(|value| value.to_string()))
    }
}

/// Describes a repeated field with elements of type `T`, or a single nested message if `T` is `()`.
const fn field<T>(number: u32, parts: &'static [DecodedFieldMemoryCost]) -> DecodedFieldMemoryCost {
    DecodedFieldMemoryCost {
        number,
        element: size_of::<T>(),
        packed: false,
        parts,
    }
}

const DATA_POINT: &[DecodedFieldMemoryCost] = &[field::<KeyValue>(7, &[])];
const DATA_POINTS: &[DecodedFieldMemoryCost] = &[field::<NumberDataPoint>(1, DATA_POINT)];
const METRIC: &[DecodedFieldMemoryCost] = &[field::<()>(5, DATA_POINTS), field::<()>(7, DATA_POINTS)];
const SCOPE_METRICS: &[DecodedFieldMemoryCost] = &[field::<Metric>(2, METRIC)];
const RESOURCE: &[DecodedFieldMemoryCost] = &[field::<KeyValue>(1, &[])];
const RESOURCE_METRICS: &[DecodedFieldMemoryCost] =
    &[field::<()>(1, RESOURCE), field::<ScopeMetrics>(2, SCOPE_METRICS)];
const METRICS_DATA: &[DecodedFieldMemoryCost] = &[field::<ResourceMetrics>(1, RESOURCE_METRICS)];
