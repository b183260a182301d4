//! The series that kafka_exporter produces for consumer groups.

use std::collections::BTreeMap;

use coordinator::group::{GroupKind, GroupLag};
use server::http::{BoundedSeries, label_value};

use super::{TopicNameAndPartition, positions};
use crate::monitoring::gauge_families::GaugeFamilies;

/// kafka_exporter's offset and lag for a partition without a commit, in a topic for which the group has committed.
const NO_COMMIT: i64 = -1;

/// Adds a group's series. `lag_from` returns the number of records after an offset, if the partition's end is known.
pub(super) fn render(
    series: &mut BoundedSeries,
    group: &GroupLag,
    lag_from: impl Fn(&TopicNameAndPartition, i64) -> Option<i64>,
) {
    if group.kind == GroupKind::Share {
        return;
    }
    let mut gauges = GaugeFamilies(series);
    let group_label = format!("consumergroup=\"{}\"", label_value(group.group.as_str()));
    gauges.add(
        "kafka_consumergroup_members",
        &format!("{{{group_label}}}"),
        group.members,
    );
    // A client can commit any offset, so the sums need more than 64 bits.
    let mut sums: BTreeMap<&str, (i128, i128)> = group
        .offsets
        .iter()
        .map(|(topic, ..)| (&**topic, (0, 0)))
        .collect();
    for (place, committed) in positions(group) {
        let Some((offset_sum, lag_sum)) = sums.get_mut(&*place.0) else {
            continue;
        };
        let labels = format!(
            r#"{{{group_label},topic="{}",partition="{}"}}"#,
            label_value(&place.0),
            place.1
        );
        let committed = committed.filter(|&offset| offset >= 0);
        gauges.add(
            "kafka_consumergroup_current_offset",
            &labels,
            committed.unwrap_or(NO_COMMIT),
        );
        *offset_sum += i128::from(committed.unwrap_or(0));
        if let Some(lag) = committed.map_or(Some(NO_COMMIT), |offset| lag_from(&place, offset)) {
            gauges.add("kafka_consumergroup_lag", &labels, lag);
            *lag_sum += i128::from(lag.max(0));
        }
    }
    for (topic, (offset_sum, lag_sum)) in sums {
        let labels = format!(r#"{{{group_label},topic="{}"}}"#, label_value(topic));
        gauges.add("kafka_consumergroup_current_offset_sum", &labels, offset_sum);
        gauges.add("kafka_consumergroup_lag_sum", &labels, lag_sum);
    }
}

#[cfg(test)]
mod tests {
    use protocol::{Offset, PartitionIndex};

    use super::*;

    #[test]
    fn only_committed_offsets_of_consumer_groups_count_as_lag() {
        let group = |name: &str, kind| GroupLag {
            group: name.into(),
            kind,
            state: "Stable",
            members: 2,
            epoch: None,
            due_times: Vec::new(),
            offsets: vec![
                ("t".into(), PartitionIndex(0), Offset(3)),
                ("t".into(), PartitionIndex(1), Offset(i64::MAX)),
            ],
            finished: BTreeMap::new(),
            losses: BTreeMap::new(),
            left_over: None,
            uncommitted: vec![("t".into(), PartitionIndex(2)), ("new".into(), PartitionIndex(0))],
        };
        let groups = [
            group("a\"\n", GroupKind::Classic),
            group("queue", GroupKind::Share),
        ];
        let mut series = BoundedSeries::new(server::http::SeriesKind::Groups.budget(1 << 20));
        for group in &groups {
            render(&mut series, group, |place, offset| {
                (place.1 == 0).then_some(10 - offset)
            });
        }
        let page = series.finish().text.replace(r#"consumergroup="a\"\n""#, "G");
        let samples: Vec<_> = page
            .lines()
            .filter_map(|line| line.strip_prefix("kafka_consumergroup_"))
            .collect();
        let expected = [
            r#"current_offset{G,topic="t",partition="0"} 3"#,
            r#"current_offset{G,topic="t",partition="1"} 9223372036854775807"#,
            r#"current_offset{G,topic="t",partition="2"} -1"#,
            r#"current_offset_sum{G,topic="t"} 9223372036854775810"#,
            r#"lag{G,topic="t",partition="0"} 7"#,
            r#"lag{G,topic="t",partition="2"} -1"#,
            r#"lag_sum{G,topic="t"} 7"#,
            "members{G} 2",
        ];
        assert_eq!(samples, expected);
    }
}
