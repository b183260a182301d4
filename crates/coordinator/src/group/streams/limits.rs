//! The limits of a streams group. They keep each record within a batch of `__consumer_offsets`, and bound the time that
//! a heartbeat takes. `docs/limits.md` lists them.

/// The maximum number of subtopologies in a topology.
pub(super) const MAX_SUBTOPOLOGIES: usize = 1_000;
/// The maximum number of times that a topology mentions a topic.
pub(super) const MAX_TOPIC_REFERENCES: usize = 10_000;
/// The maximum number of active tasks in a group.
pub(super) const MAX_TASKS: usize = 20_000;
/// The maximum length of a subtopology id or member id, and of each other string about a member, in bytes.
pub(super) const MAX_NAME_BYTES: usize = 255;
/// The maximum number of client tags of a member.
pub(super) const MAX_CLIENT_TAGS: usize = 64;
