//! A consumer group's overrides of the heartbeat interval and the session timeout.

use super::{
    def::ConfigError,
    group_keys::{CONSUMER_HEARTBEAT_INTERVAL_MS as HEARTBEAT, CONSUMER_SESSION_TIMEOUT_MS as SESSION},
    group_overrides::{check_bounds, check_heartbeat, group_value, node_value},
    key::GroupKey,
    resolve::NodeDefaults,
};
use crate::ClusterImage;

/// The session timeout and heartbeat interval that are configured for one KIP-848 group, in milliseconds. `None` means
/// that the coordinator's default applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionAndHeartbeatOverrides {
    /// `consumer.session.timeout.ms`.
    pub session_timeout_ms: Option<i32>,
    /// `consumer.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: Option<i32>,
}

impl SessionAndHeartbeatOverrides {
    /// Reads the group's overrides from `image`.
    pub fn set_for(image: &ClusterImage, group: &str) -> Self {
        let value = |key| group_value(image, group, key);
        Self {
            session_timeout_ms: value(SESSION),
            heartbeat_interval_ms: value(HEARTBEAT),
        }
    }

    /// Checks that the overrides are within the node's limits and consistent with each other. The node's default stands
    /// in for a missing override.
    pub fn check(self, image: &ClusterImage, node: &NodeDefaults) -> Result<(), ConfigError> {
        within(SESSION.name, self.session_timeout_ms, node)?;
        within(HEARTBEAT.name, self.heartbeat_interval_ms, node)?;
        if self == Self::default() {
            return Ok(());
        }
        let of_node = |key: GroupKey<i32>| node_value(image, key.def, node);
        check_heartbeat(
            (SESSION.name, self.session_timeout_ms.or_else(|| of_node(SESSION))),
            (
                HEARTBEAT.name,
                self.heartbeat_interval_ms.or_else(|| of_node(HEARTBEAT)),
            ),
        )
    }
}

/// Checks an override, if there is one, against the node's bounds.
fn within(key: &str, value: Option<i32>, node: &NodeDefaults) -> Result<(), ConfigError> {
    value.map_or(Ok(()), |value| check_bounds(key, key, value.into(), node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConfigResource, records};

    fn image(set: &[(&str, &str)]) -> ClusterImage {
        let group = ConfigResource::Group("g".to_owned());
        let records: Vec<_> = set
            .iter()
            .map(|(key, value)| records::config_record(&group, key, Some(value)))
            .collect();
        ClusterImage::default().speculate(&records).expect("fits")
    }

    fn node(values: &[(&str, &str)]) -> NodeDefaults {
        let values = values
            .iter()
            .map(|&(key, value)| (key.to_owned(), value.to_owned()));
        NodeDefaults::new(values.collect())
    }

    #[test]
    fn only_valid_group_overrides_apply() {
        let image = image(&[(SESSION.name, "50000"), (HEARTBEAT.name, "often")]);
        let expected = SessionAndHeartbeatOverrides {
            session_timeout_ms: Some(50_000),
            heartbeat_interval_ms: None,
        };
        assert_eq!(SessionAndHeartbeatOverrides::set_for(&image, "g"), expected);
        assert_eq!(
            SessionAndHeartbeatOverrides::set_for(&image, "other"),
            SessionAndHeartbeatOverrides::default()
        );
    }

    #[test]
    fn overrides_must_be_within_the_node_limits_and_consistent() {
        let check = |set: &[(&str, &str)], node: &NodeDefaults| {
            let image = image(set);
            let checked = SessionAndHeartbeatOverrides::set_for(&image, "g").check(&image, node);
            checked.map_err(|error| error.to_string())
        };
        let kafka = NodeDefaults::default();
        assert_eq!(check(&[], &kafka), Ok(()));
        assert_eq!(
            check(&[(SESSION.name, "60000"), (HEARTBEAT.name, "15000")], &kafka),
            Ok(())
        );
        for (key, value, why) in [
            (
                SESSION.name,
                "44999",
                "at least group.consumer.min.session.timeout.ms, which is 45000",
            ),
            (
                SESSION.name,
                "60001",
                "at most group.consumer.max.session.timeout.ms, which is 60000",
            ),
            (
                HEARTBEAT.name,
                "4999",
                "at least group.consumer.min.heartbeat.interval.ms, which is 5000",
            ),
            (
                HEARTBEAT.name,
                "15001",
                "at most group.consumer.max.heartbeat.interval.ms, which is 15000",
            ),
        ] {
            let error = check(&[(key, value)], &kafka).expect_err("refused");
            assert!(error.contains(why), "{error}");
        }
        let quick = node(&[
            ("group.consumer.min.session.timeout.ms", "100"),
            ("group.consumer.session.timeout.ms", "5000"),
        ]);
        assert_eq!(
            check(&[], &quick),
            Ok(()),
            "what nobody has set is nobody's fault"
        );
        let error = check(&[(HEARTBEAT.name, "5000")], &quick).expect_err("as long as the session");
        assert!(error.contains("must be greater than"), "{error}");
        assert_eq!(check(&[(SESSION.name, "5001")], &quick), Ok(()));
    }
}
