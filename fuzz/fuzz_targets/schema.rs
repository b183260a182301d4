//! Registers two schemas of one format, and decodes a payload with each, under libFuzzer. The input's parts are separated
//! by 0xFF, which no text contains.
#![no_main]

use schemas::payload::SchemaIdentifier;
use schemas::rest::{RestRequest, plan};
use schemas::{ParsedSchemaCache, Registry};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let parts: Vec<&[u8]> = data.splitn(3, |&byte| byte == 0xFF).collect();
    let [first, second, payload] = parts[..] else {
        return;
    };
    let _ = Registry::default().apply(0, first, Some(second));
    for format in ["AVRO", "PROTOBUF", "JSON"] {
        let mut registry = Registry::default();
        for (id, text) in [(1, first), (2, second)] {
            let body = serde_json::json!({"schemaType": format, "schema": String::from_utf8_lossy(text)})
                .to_string();
            let request = RestRequest::parse("POST", "/subjects/s/versions", body.as_bytes());
            let Ok(planned) = request.and_then(|request| plan(&registry, &request, &|_| true)) else {
                break;
            };
            for record in planned.records {
                registry
                    .apply(0, &record.key, record.value.as_deref())
                    .expect("its own record");
            }
            let Some(version) = registry.find(SchemaIdentifier::Id(id), "").next() else {
                break;
            };
            let schema = ParsedSchemaCache::default()
                .get(&registry, version)
                .expect("a registered schema");
            if let Ok(json) = schema.decode(payload) {
                serde_json::from_str::<serde_json::value::Value>(&json)
                    .map(drop)
                    .or_else(|error| {
                        // A JSON payload may hold a number or an escape that serde_json cannot represent.
                        if format == "JSON" { Ok(()) } else { Err(error) }
                    })
                    .expect("decoding gives JSON");
                let _ = schema.encode(id, schema.message_name(payload).as_deref(), &json);
            }
        }
    }
});
