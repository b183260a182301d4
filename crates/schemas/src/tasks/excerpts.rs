//! A few fields of many payloads. A search tests those, and decodes only the records that match.

use prost::Message;

use crate::TimeField;

/// The excerpts of some payloads in order, in buffers that they share. Each is the readable JSON of a record that has only some
/// of its top-level fields.
#[derive(Debug, Default)]
pub struct FieldExcerpts {
    json: String,
    times: Vec<TimeField>,
    /// Where each excerpt ends in `json` and in `times`.
    ends: Vec<[u32; 2]>,
}

#[derive(Message)]
struct SerializedExcerpts {
    #[prost(string, tag = "1")]
    json: String,
    /// As JSON.
    #[prost(bytes = "vec", tag = "2")]
    times: Vec<u8>,
    #[prost(fixed32, repeated, tag = "3")]
    ends: Vec<u32>,
}

impl FieldExcerpts {
    /// The JSON and the times of the payload at `index`, unless it must be decoded as a whole.
    pub fn get(&self, index: usize) -> Option<(&str, &[TimeField])> {
        let end = self.ends.get(index)?;
        let start = index.checked_sub(1).map_or([0; 2], |before| self.ends[before]);
        let [json, times] = [0, 1].map(|part| start[part] as usize..end[part] as usize);
        self.json
            .get(json)
            .filter(|json| !json.is_empty())
            .zip(self.times.get(times))
    }

    /// Adds the next payload's excerpt. Without JSON, the payload has none.
    pub(crate) fn push(&mut self, json: &[u8], times: &[TimeField]) {
        self.json.push_str(str::from_utf8(json).expect("JSON is UTF-8"));
        self.times.extend_from_slice(times);
        self.ends.push([self.json.len() as u32, self.times.len() as u32]);
    }

    pub(super) fn serialize(self) -> Vec<u8> {
        let serialized = SerializedExcerpts {
            json: self.json,
            times: serde_json::to_vec(&self.times).expect("times have no map"),
            ends: self.ends.into_flattened(),
        };
        serialized.encode_to_vec()
    }

    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let SerializedExcerpts { json, times, ends } = SerializedExcerpts::decode(bytes).ok()?;
        Some(Self {
            json,
            times: serde_json::from_slice(&times).ok()?,
            ends: ends.as_chunks().0.to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use human_units::stored_time::TimeUnit;

    use crate::tasks::InProcessRunner;
    use crate::{ParsedSchema, SchemaOrigin, SchemaSource, SchemaType};

    #[test]
    fn an_avro_excerpt_has_the_named_fields_with_their_times_unless_the_record_is_invalid() {
        let text = r#"{"type":"record","name":"R","fields":[
            {"name":"s","type":["null","string"]}, {"name":"f","type":"float"}, {"name":"d","type":"double"},
            {"name":"days","type":{"type":"array","items":{"type":"int","logicalType":"date"}}},
            {"name":"day","type":{"type":"int","logicalType":"date"}}, {"name":"n","type":"long"}, {"name":"b","type":"boolean"}]}"#;
        let source = SchemaSource::new(
            SchemaType::Avro,
            text.to_owned(),
            Vec::new(),
            SchemaOrigin::Stored,
        );
        let body = |s: &str, day: u8| {
            let json = format!(r#"{{"s":{s},"f":1,"d":2,"days":[3],"day":{day},"n":-400,"b":true}}"#);
            ParsedSchema::from_source(&source)
                .unwrap()
                .encode(1, None, &json)
                .unwrap()
                .split_off(5)
        };
        let (first, last) = (body(r#""x""#, 7), body("null", 12));
        let (mut not_text, longer) = (first.clone(), [&first[..], &[0]].concat());
        not_text[2] = 0xff;
        let bodies = [&first[..], &not_text, &longer, &first[..9], &last];
        let names = ["b", "day", "absent"].map(str::to_owned);
        let excerpts = source
            .excerpts(&InProcessRunner::default(), &bodies, &names)
            .unwrap();
        let found = [0, 1, 2, 3, 4, 5].map(|index| excerpts.get(index));
        let valid = |json| Some((json, &[(7, TimeUnit::Date)][..]));
        assert_eq!(
            found,
            [
                valid(r#"{"day":7,"b":true}"#),
                None,
                None,
                None,
                valid(r#"{"day":12,"b":true}"#),
                None
            ]
        );
    }
}
