//! Chooses the topics of a Find call, by their names or by patterns.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::Topic;
use protocol::grpc::v1::{FindRequest, SearchRange};
use protocol::{ErrorCode, PartitionIndex};
use regex::{Regex, RegexBuilder};
use security::acl::Operation;
use tonic::Status;

use super::super::fetch::{check_topic_id, confirmed_view, topic_to_read};
use super::super::{invalid, status};
use super::bounds;
use broker::service::{AuthorizationGrant, CallerScopedBrokerService};

const MAX_NAMES: usize = 1000;
/// Each pattern is tried on every topic.
const MAX_PATTERNS: usize = 16;
/// The maximum size of a compiled pattern.
const PATTERN_BYTES: usize = 256 << 10;

/// A topic that the caller may read, and the ranges that it has asked for.
pub(super) struct ChosenTopic {
    pub(super) topic: Arc<Topic>,
    pub(super) grant: AuthorizationGrant,
    pub(super) ranges: Vec<SearchRange>,
}

/// Returns the topics in the order of their names. Those that a pattern matches but the caller may not read are added to
/// `omissions`.
pub(super) async fn choose(
    service: &CallerScopedBrokerService,
    request: &FindRequest,
    omissions: &mut Vec<String>,
) -> Result<Vec<ChosenTopic>, Status> {
    let mut chosen = BTreeMap::new();
    for wanted in &request.ranges {
        let last = wanted.ranges.iter().map(|range| range.partition).max();
        let mut found = named(service, &wanted.topic, last).await?;
        check_topic_id(&found.topic, &wanted.topic_id)?;
        bounds::check(&found.topic, &wanted.ranges)?;
        found.ranges = match &wanted.ranges[..] {
            [] => bounds::typed_ranges("", "", found.topic.partitions.len())?,
            ranges => ranges.to_vec(),
        };
        if chosen.insert(found.topic.name.clone(), found).is_some() {
            return Err(invalid(format!("topic {} is requested twice", wanted.topic)));
        }
    }
    if !chosen.is_empty() {
        return Ok(chosen.into_values().collect());
    }
    let (patterns, names): (Vec<_>, Vec<_>) = request.topics.iter().partition(|text| is_pattern(text));
    if request.topics.is_empty() || names.len() > MAX_NAMES || patterns.len() > MAX_PATTERNS {
        return Err(invalid(format!(
            "name at least one topic, and at most {MAX_NAMES} topics and {MAX_PATTERNS} patterns"
        )));
    }
    for name in names {
        let found = named(service, name, None).await?;
        chosen.insert(found.topic.name.clone(), found);
    }
    for text in patterns {
        let (pattern, view) = (compile(text)?, service.known_view()?);
        let matching = view
            .topics()
            .filter(|topic| !view.is_internal(topic) && pattern.is_match(topic.name.as_str()));
        let matching: Vec<_> = matching.collect();
        if matching.is_empty() {
            let why = format!(
                "no topic matches {text:.250?}; `ottla topics list` shows those that the caller may see"
            );
            return Err(status::refused(ErrorCode::UnknownTopicOrPartition, why));
        }
        for topic in matching {
            match view.authorize_topic(topic.name.as_str(), Operation::Read) {
                Ok(grant) => {
                    let found = ChosenTopic {
                        topic: Arc::clone(topic),
                        grant,
                        ranges: Vec::new(),
                    };
                    chosen.insert(topic.name.clone(), found);
                }
                Err(_) => omissions.push(format!(
                    "topic {} was not searched: it needs the Read permission",
                    topic.name
                )),
            }
        }
    }
    // A listed partition has to exist in one of the topics.
    let Some(partitions) = chosen.values().map(|found| found.topic.partitions.len()).max() else {
        return Err(status::refused(
            ErrorCode::TopicAuthorizationFailed,
            service.denial(),
        ));
    };
    let ranges = bounds::typed_ranges(&request.partition_list, &request.from_offset, partitions)?;
    for found in chosen.values_mut() {
        let exists = |range: &&SearchRange| {
            found
                .topic
                .partitions
                .contains_key(&PartitionIndex(range.partition))
        };
        found.ranges = ranges.iter().take_while(exists).copied().collect();
    }
    Ok(chosen.into_values().collect())
}

async fn named(
    service: &CallerScopedBrokerService,
    name: &str,
    last: Option<i32>,
) -> Result<ChosenTopic, Status> {
    let view = confirmed_view(service, name, last).await?;
    let found = topic_to_read(&view, name)?;
    Ok(ChosenTopic {
        topic: Arc::clone(found.topic()),
        grant: found.grant,
        ranges: Vec::new(),
    })
}

/// No topic's name has these characters.
fn is_pattern(text: &str) -> bool {
    text.starts_with('^') || text.contains(['*', '?'])
}

/// `.*` means the same as `*`, because Kafka's own tools take regular expressions.
fn compile(text: &str) -> Result<Regex, Status> {
    let expression = if text.starts_with('^') {
        text.to_owned()
    } else {
        let escaped = regex::escape(&text.replace(".*", "*"));
        format!("^{}$", escaped.replace(r"\*", ".*").replace(r"\?", "."))
    };
    let compiled = RegexBuilder::new(&expression).size_limit(PATTERN_BYTES).build();
    compiled.map_err(|error| invalid(format!("{text:.100?} is not a valid pattern: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_a_glob_or_a_regular_expression() {
        let topics = ["orders", "orders.eu", "orders-us", "old.orders", "oldxorders"];
        for (text, expected) in [
            ("orders*", &topics[..3]),
            ("orders.*", &topics[..3]),
            ("orders.??", &topics[1..2]),
            ("*.orders", &topics[3..4]),
            (r"^orders\.", &topics[1..2]),
        ] {
            let pattern = compile(text).unwrap();
            let matching: Vec<_> = topics
                .into_iter()
                .filter(|topic| pattern.is_match(topic))
                .collect();
            assert_eq!(matching, expected, "{text}");
        }
        assert!(compile("^(").is_err());
    }
}
