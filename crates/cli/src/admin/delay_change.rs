//! Explains how a changed delivery delay affects a topic's retention.

use human_units::setting;
use protocol::PreviousDelay;
use protocol::features::{METADATA_VERSION, PREVIOUS_DELIVERY_DELAY};
use protocol::grpc::v1::{
    AdminAlterConfigsRequest, ConfigDescription, DescribeFeaturesRequest, FeatureLevel,
};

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

/// Says that a shorter delay frees no disk space yet, or that the cluster cannot keep the released records.
pub(super) async fn explain(mut client: AuthenticatedAdminClient, topic: &str) {
    let is_too_low = |it: &FeatureLevel| {
        it.name == METADATA_VERSION && it.finalized_level < i32::from(PREVIOUS_DELIVERY_DELAY)
    };
    let features = client.describe_features(DescribeFeaturesRequest {}).await;
    if features.is_ok_and(|found| found.get_ref().features.iter().any(is_too_low)) {
        eprint_line!(
            "ottla: warning: below {METADATA_VERSION} {PREVIOUS_DELIVERY_DELAY}, retention can delete the records that a shorter \
             delay releases; raise the topic's retention until they are read, and run `ottla features upgrade`"
        );
    } else if let Ok(configs) = topic_summary::configs(client, topic).await
        && let Some(delay) = previous_delay(&configs)
    {
        eprint_line!(
            "ottla: retention still adds the earlier delay of {delay} for the existing records, and later records expire only \
             after those, even above retention.bytes; to end that, run `ottla configs alter --topic {topic} --delete {PREVIOUS_KEY}`"
        );
    }
}
