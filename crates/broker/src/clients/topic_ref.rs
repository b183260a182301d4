//! A topic as a request names it.

use protocol::TopicId;

/// How the client named the topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TopicRef {
    /// By name, which may be invalid.
    Name(String),
    /// By id, which may be zero.
    Id(TopicId),
}
