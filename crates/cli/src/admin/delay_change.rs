//! Explains how a changed delivery delay affects a topic's retention.

use human_units::setting;
use protocol::PreviousDelay;
use protocol::grpc::v1::{AdminAlterConfigsRequest, ConfigDescription};

use super::{AuthenticatedAdminClient, topic_summary};
use crate::printable::eprint_line;

const DELAY_KEY: &str = "ottla.delivery.delay.ms";
const PREVIOUS_KEY: &str = "ottla.delivery.previous.delay.ms";

/// The topic whose delay the request changes, if any.
pub(super) fn topic_of(request: &AdminAlterConfigsRequest) -> Option<String> {
    let mut keys = request.set.keys().chain(&request.delete);
    keys.any(|key| key == DELAY_KEY).then(|| request.name.clone())
}

/// The longer, earlier delay with its unit, while retention still adds it.
pub(super) fn previous_delay(configs: &[ConfigDescription]) -> Option<String> {
    let number = |key: &str| {
        configs
            .iter()
            .find(|config| config.name == key)?
            .value
            .parse::<i64>()
            .ok()
    };
    let previous = PreviousDelay {
        delay_ms: number(PREVIOUS_KEY)?,
        until_ms: number("ottla.delivery.previous.until")?,
    };
    let end_ms = previous.end_ms().saturating_add(number("retention.ms")?);
    let value = previous.delay_ms.to_string();
    (previous.delay_ms > number(DELAY_KEY)? && end_ms > protocol::wall_ms())
        .then(|| setting::with_unit(PREVIOUS_KEY, &value).unwrap_or_else(|| format!("{value} ms")))
}

/// Says that a shorter delay frees no disk space yet.
pub(super) async fn explain(client: AuthenticatedAdminClient, topic: &str) {
    if let Ok(configs) = topic_summary::configs(client, topic).await
        && let Some(delay) = previous_delay(&configs)
    {
        eprint_line!(
            "ottla: retention still adds the earlier delay of {delay} for the existing records, and later records expire only \
             after those, even above retention.bytes; to end that, run `ottla configs alter --topic {topic} --delete {PREVIOUS_KEY}`"
        );
    }
}
