//! The node keys for streams groups.

use crate::configs::UpdateMode::ReadOnly;
use crate::configs::ValidValues::AtLeast;
use crate::configs::key::{NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// The changelog lag up to which a streams group's members consider a task's state caught up. Default of the group
    /// key `streams.acceptable.recovery.lag`.
    GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG: i64 =
        long("group.streams.acceptable.recovery.lag").default("10000").valid(AtLeast(0));

    /// The minimum time between two computations of a streams group's assignment. Default of the group key
    /// `streams.assignment.interval.ms`.
    GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS: i32 =
        int("group.streams.assignment.interval.ms").default("1000").valid(AtLeast(0));

    /// The heartbeat interval for a streams group's members. Default of the group key `streams.heartbeat.interval.ms`.
    GROUP_STREAMS_HEARTBEAT_INTERVAL_MS: i32 =
        int("group.streams.heartbeat.interval.ms").default("5000").valid(AtLeast(1));

    /// How long an empty streams group waits for more members before its first assignment. Default of the group key
    /// `streams.initial.rebalance.delay.ms`.
    GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS: i32 =
        int("group.streams.initial.rebalance.delay.ms").default("3000").valid(AtLeast(0));

    /// The maximum for `group.streams.assignment.interval.ms` and the group key `streams.assignment.interval.ms`. Also
    /// read by controllers.
    GROUP_STREAMS_MAX_ASSIGNMENT_INTERVAL_MS: i32 =
        int("group.streams.max.assignment.interval.ms").default("15000").valid(AtLeast(0));

    /// The maximum for `group.streams.heartbeat.interval.ms` and the group key `streams.heartbeat.interval.ms`. Also
    /// read by controllers.
    GROUP_STREAMS_MAX_HEARTBEAT_INTERVAL_MS: i32 =
        int("group.streams.max.heartbeat.interval.ms").default("15000").valid(AtLeast(1));

    /// The maximum for `group.streams.session.timeout.ms` and the group key `streams.session.timeout.ms`. Also read by
    /// controllers.
    GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS: i32 =
        int("group.streams.max.session.timeout.ms").default("60000").valid(AtLeast(1));

    /// The maximum number of members in a streams group.
    GROUP_STREAMS_MAX_SIZE: usize = int("group.streams.max.size").default("2147483647").valid(AtLeast(1));

    /// The maximum for `group.streams.num.standby.replicas` and the group key `streams.num.standby.replicas`. Also read
    /// by controllers.
    GROUP_STREAMS_MAX_STANDBY_REPLICAS: i32 =
        int("group.streams.max.standby.replicas").default("2").valid(AtLeast(0));

    /// The maximum for the group key `streams.num.warmup.replicas` and its default. Also read by controllers.
    GROUP_STREAMS_MAX_WARMUP_REPLICAS: i32 =
        int("group.streams.max.warmup.replicas").default("20").valid(AtLeast(0));

    /// The minimum for `group.streams.assignment.interval.ms` and the group key `streams.assignment.interval.ms`. Also
    /// read by controllers.
    GROUP_STREAMS_MIN_ASSIGNMENT_INTERVAL_MS: i32 =
        int("group.streams.min.assignment.interval.ms").default("0").valid(AtLeast(0));

    /// The minimum for `group.streams.heartbeat.interval.ms` and the group key `streams.heartbeat.interval.ms`. Also
    /// read by controllers.
    GROUP_STREAMS_MIN_HEARTBEAT_INTERVAL_MS: i32 =
        int("group.streams.min.heartbeat.interval.ms").default("5000").valid(AtLeast(1));

    /// The minimum for `group.streams.session.timeout.ms` and the group key `streams.session.timeout.ms`. Also read by
    /// controllers.
    GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS: i32 =
        int("group.streams.min.session.timeout.ms").default("45000").valid(AtLeast(1));

    /// The minimum for `group.streams.task.offset.interval.ms` and the group key `streams.task.offset.interval.ms`.
    /// Also read by controllers.
    GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS: i32 =
        int("group.streams.min.task.offset.interval.ms").default("15000").valid(AtLeast(1));

    /// The number of standby copies of each stateful task in a streams group. Default of the group key
    /// `streams.num.standby.replicas`.
    GROUP_STREAMS_NUM_STANDBY_REPLICAS: i32 =
        int("group.streams.num.standby.replicas").default("0").valid(AtLeast(0));

    /// Default of the group key `streams.num.warmup.replicas`.
    GROUP_STREAMS_NUM_WARMUP_REPLICAS: usize =
        int("group.streams.num.warmup.replicas").default("2").valid(AtLeast(0));

    /// Default of the group key `streams.rack.aware.assignment.tags`.
    GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS: String =
        list("group.streams.rack.aware.assignment.tags").default("");

    /// How long a streams group's member may go without a heartbeat before it is removed. Default of the group key
    /// `streams.session.timeout.ms`.
    GROUP_STREAMS_SESSION_TIMEOUT_MS: i32 =
        int("group.streams.session.timeout.ms").default("45000").valid(AtLeast(1));

    /// How often a streams group's members report their tasks' changelog offsets. Default of the group key
    /// `streams.task.offset.interval.ms`.
    GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS: i32 =
        int("group.streams.task.offset.interval.ms").default("60000").valid(AtLeast(1));
}
