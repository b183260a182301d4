//! Regular expressions over topic names, for the subscriptions of KIP-848 members.
//!
//! Kafka's coordinator uses RE2 syntax and matches whole names. The `regex` crate supports that syntax except for `\C`
//! and `\Q…\E`, and the latter is translated. It also has extensions, such as character class intersections. Both
//! engines run in time linear in the name's length, and neither supports look-around or back-references.

use std::{collections::BTreeSet, fmt};

use ::regex::bytes::{Regex, RegexBuilder};
use protocol::TopicName;

use super::quoted::without_quotes;
use crate::group::topics::TopicsView;

/// The maximum length of a pattern, in bytes. Topic names have at most 249.
const TEXT_BYTES: usize = 1 << 10;
/// The maximum size of a compiled pattern, in bytes. A pattern comes from a client and lives as long as its group, so
/// `(a{1000}){1000}` must not exhaust the broker's memory. A large pattern also delays the shard's other groups,
/// because matching takes up to one step per state for each character of each name.
const COMPILED_BYTES: usize = 64 << 10;
/// The maximum size of the regex engine's cache for one pattern, in bytes.
const CACHE_BYTES: usize = 256 << 10;
/// The maximum nesting depth of a pattern.
const NESTING: u32 = 64;

/// Why a topic pattern is invalid. Clients receive `INVALID_REGULAR_EXPRESSION`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The pattern is not valid RE2 syntax.
    #[error("SubscribedTopicRegex `{pattern}` is not a valid regular expression: {why}.")]
    Syntax {
        /// The pattern.
        pattern: String,
        /// A one-line description of the error.
        why: String,
    },
    /// The pattern is too long.
    #[error("SubscribedTopicRegex is too long: it has {bytes} bytes, and the maximum is {TEXT_BYTES}.")]
    TooLong {
        /// The pattern's length in bytes.
        bytes: usize,
    },
    /// The expression would take too much memory.
    #[error(
        "SubscribedTopicRegex `{pattern}` is too large: its compiled form exceeds {COMPILED_BYTES} bytes."
    )]
    TooLarge {
        /// The pattern.
        pattern: String,
    },
}

/// A compiled regular expression that matches whole topic names. Clones share the compiled form.
#[derive(Clone)]
pub struct TopicPattern {
    pattern: String,
    whole_name: Regex,
}

impl TopicPattern {
    /// Compiles a pattern as a client gave it.
    pub fn compile(pattern: &str) -> Result<Self, PatternError> {
        if pattern.len() > TEXT_BYTES {
            let bytes = pattern.len();
            return Err(PatternError::TooLong { bytes });
        }
        let unquoted = without_quotes(pattern);
        // Compile it alone first, because the enclosing group would hide the error in `a)|(b`.
        build(&unquoted).map_err(|error| rejection(pattern, &error))?;
        let whole_name =
            build(&format!(r"\A(?:{unquoted})\z")).map_err(|error| rejection(pattern, &error))?;
        Ok(Self {
            pattern: pattern.to_owned(),
            whole_name,
        })
    }

    /// The pattern as the client gave it.
    pub fn as_str(&self) -> &str {
        &self.pattern
    }

    /// Whether the pattern matches the whole topic name.
    pub fn matches(&self, topic: &str) -> bool {
        self.whole_name.is_match(topic.as_bytes())
    }

    /// Returns the names of the matching topics. As in Kafka, internal topics can match too.
    pub fn resolve(&self, topics: &TopicsView) -> BTreeSet<TopicName> {
        let names = topics.topics().map(|topic| &topic.name);
        names
            .filter(|name| self.matches(name.as_str()))
            .cloned()
            .collect()
    }
}

impl fmt::Debug for TopicPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TopicPattern").field(&self.pattern).finish()
    }
}

impl PartialEq for TopicPattern {
    fn eq(&self, other: &Self) -> bool {
        self.pattern == other.pattern
    }
}

impl Eq for TopicPattern {}

fn build(pattern: &str) -> Result<Regex, ::regex::Error> {
    let built = |unicode| {
        RegexBuilder::new(pattern)
            .unicode(unicode)
            .size_limit(COMPILED_BYTES)
            .dfa_size_limit(CACHE_BYTES)
            .nest_limit(NESTING)
            .build()
    };
    // Topic names are ASCII, as are `\w` and `\d` in RE2. With Unicode enabled, two such classes would reach the size
    // limit. Enable it only for patterns that need it, such as `\pL`.
    match built(false) {
        Err(::regex::Error::Syntax(_)) => built(true),
        built => built,
    }
}

fn rejection(pattern: &str, error: &::regex::Error) -> PatternError {
    let pattern = pattern.to_owned();
    match error {
        ::regex::Error::CompiledTooBig(_) => PatternError::TooLarge { pattern },
        error => {
            // The crate's message shows the pattern with a marker below it. The last line describes the error.
            let drawn = error.to_string();
            let why = drawn.lines().last().unwrap_or_default();
            let why = why.trim().trim_start_matches("error: ").to_owned();
            PatternError::Syntax { pattern, why }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::TopicId;
    use uuid::Uuid;

    use super::*;
    use crate::group::topics::TopicView;

    fn pattern(text: &str) -> TopicPattern {
        TopicPattern::compile(text).expect("a pattern")
    }

    #[test]
    fn patterns_match_only_whole_names() {
        assert!(pattern("a|ab").matches("ab"));
        assert!(!pattern("a").matches("ab"));
        assert!(!pattern("b").matches("ab"));
        assert!(pattern("").matches("") && !pattern("").matches("a"));
        assert!(pattern("^ab$").matches("ab"));
        assert!(pattern("(?i)AB").matches("ab"));
        assert!(pattern(r"\Qa.b\E-[0-9]+").matches("a.b-17"));
        assert!(!pattern(r"\Qa.b\E-[0-9]+").matches("a-b-17"));
    }

    #[test]
    fn invalid_re2_syntax_is_rejected_with_a_reason() {
        for bad in [
            "(", "a)|(b", "[a", "*", r"(a)\1", "(?=a)b", "(?<!a)b", r"a{2,1}", r"\",
        ] {
            let error = TopicPattern::compile(bad).expect_err(bad);
            assert!(matches!(error, PatternError::Syntax { .. }), "{bad}: {error}");
            let text = error.to_string();
            assert!(
                text.starts_with(&format!("SubscribedTopicRegex `{bad}` is not a valid")),
                "{text}"
            );
            assert_eq!(text.lines().count(), 1, "{text}");
        }
    }

    #[test]
    fn large_expressions_are_rejected_before_they_take_memory() {
        for large in [
            "(a{1000}){1000}",
            r"(\w{200}){200}",
            &format!("({}", r"\pL{900}|".repeat(50) + "x)"),
        ] {
            let error = TopicPattern::compile(large).expect_err(large);
            assert!(matches!(error, PatternError::TooLarge { .. }), "{error}");
        }
        let deep = "(".repeat(300) + &")".repeat(300);
        assert!(TopicPattern::compile(&deep).is_err());
        let longest = "a".repeat(TEXT_BYTES);
        assert!(pattern(&longest).matches(&longest));
        let error = TopicPattern::compile(&(longest + "a")).expect_err("too long");
        assert_eq!(error, PatternError::TooLong { bytes: 1025 });
    }

    #[test]
    fn common_expressions_fit_the_size_limit() {
        for usual in [
            r".*",
            r"(?i)orders-[a-z0-9_-]+\.(eu|us|asia)\.v[0-9]+",
            r"\w+",
            r"\w+-\w+\.\w+\.\w+",
            r"\pL+",
            r"[^.]+\.[^.]+\.[^.]+",
            r"(a|b|c|d)-\d{4}-\d{2}-\d{2}",
            r"prefix-.{1,200}",
        ] {
            pattern(usual);
        }
    }

    #[test]
    fn a_regex_comment_cannot_remove_the_anchors() {
        if let Ok(pattern) = TopicPattern::compile("(?x)a#b") {
            assert!(!pattern.matches("ab") && !pattern.matches("xa"));
        }
    }

    #[test]
    fn a_pattern_resolves_to_the_matching_topics() {
        let topic = |id, name| {
            let name = TopicName::new(name).expect("a topic's name");
            TopicView::new(TopicId(Uuid::from_u128(id)), name, vec![BTreeSet::new()])
        };
        let view: TopicsView = [topic(1, "orders-eu"), topic(2, "orders-us"), topic(3, "payments")]
            .into_iter()
            .collect();
        let names = |text| -> Vec<String> {
            let found = pattern(text).resolve(&view);
            found.iter().map(ToString::to_string).collect()
        };
        assert_eq!(names("orders-.*"), ["orders-eu", "orders-us"]);
        assert_eq!(names("pay"), Vec::<String>::new());
        assert_eq!(names(".*"), ["orders-eu", "orders-us", "payments"]);
    }
}
