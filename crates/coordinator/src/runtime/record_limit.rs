//! The size limit of a coordinator's records. As in Kafka, it follows `max.message.bytes` of the internal topic.

use metadata::ClusterImage;
use metadata::configs::{NodeDefaults, TopicSettings};
use protocol::TopicName;
use protocol::batch::HEADER_LEN;

use super::CoordinatorRecord;

/// The limit that applies however low `max.message.bytes` is.
pub const MIN_BYTES: usize = 1_000_000;
/// The limit that applies however high `max.message.bytes` is. It is the default segment size of the internal topics, and
/// about the most that one broker reads from another for a client.
const MAX_BYTES: usize = 100 << 20;
/// What a batch adds to the key and value of its only record.
const BATCH_OVERHEAD: usize = HEADER_LEN + CoordinatorRecord::FRAMING;

/// Returns the maximum size of a record in the internal topic `topic`, in bytes.
pub fn resolve(image: &ClusterImage, topic: &str, node: &NodeDefaults) -> usize {
    match TopicName::new(topic) {
        Ok(topic) => {
            let batch_bytes = TopicSettings::resolve(image, &topic, node).max_message_bytes as usize;
            batch_bytes
                .saturating_sub(BATCH_OVERHEAD)
                .clamp(MIN_BYTES, MAX_BYTES)
        }
        Err(_) => MIN_BYTES,
    }
}

/// Explains that `what` needs `bytes` in the internal topic `topic`, where the limit is `max_bytes`, and names the remedy.
pub fn explain(what: &str, bytes: usize, max_bytes: usize, topic: &str) -> String {
    let problem = format!("{what} would take {bytes} bytes in {topic}, but the limit is {max_bytes}.");
    if bytes > MAX_BYTES {
        return format!("{problem} No setting allows more than {MAX_BYTES}, so split the application.");
    }
    format!(
        "{problem} Raise max.message.bytes of that topic to {} or more. It defaults to the brokers' \
         message.max.bytes.",
        bytes + BATCH_OVERHEAD
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use metadata::{ConfigResource, records};
    use protocol::CONSUMER_OFFSETS;

    use super::*;

    fn node(message_max_bytes: usize) -> NodeDefaults {
        let value = ("message.max.bytes".to_owned(), message_max_bytes.to_string());
        NodeDefaults::new(BTreeMap::from([value]))
    }

    #[test]
    fn the_limit_follows_the_key_within_its_bounds() {
        let limit = |bytes| resolve(&ClusterImage::default(), CONSUMER_OFFSETS, &node(bytes));
        assert_eq!(limit(5_000_000), 5_000_000 - BATCH_OVERHEAD);
        assert_eq!(limit(100), MIN_BYTES);
        assert_eq!(limit(2_000_000_000), MAX_BYTES);
    }

    #[test]
    fn a_dynamic_value_overrides_the_file() {
        let set = records::config_record(
            &ConfigResource::ClusterDefault,
            "message.max.bytes",
            Some("3000000"),
        );
        let image = ClusterImage::default()
            .speculate(&[set])
            .expect("the record applies");
        let limit = resolve(&image, CONSUMER_OFFSETS, &node(5_000_000));
        assert_eq!(limit, 3_000_000 - BATCH_OVERHEAD);
    }

    #[test]
    fn the_advised_value_is_enough() {
        let advice = explain("The group", 2_000_000, MIN_BYTES, CONSUMER_OFFSETS);
        assert!(advice.contains("to 2000093 or more"), "{advice}");
        assert_eq!(
            resolve(&ClusterImage::default(), CONSUMER_OFFSETS, &node(2_000_093)),
            2_000_000
        );
        let advice = explain("The group", MAX_BYTES + 1, MAX_BYTES, CONSUMER_OFFSETS);
        assert!(!advice.contains("Raise"), "{advice}");
    }
}
