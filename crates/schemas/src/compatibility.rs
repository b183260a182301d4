//! Compatibility levels, and the state that the three formats' checkers share.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::limits::STEPS;

/// The most incompatibilities that one comparison reports.
pub(crate) const MAX_INCOMPATIBILITIES: usize = 20;
/// The most incompatibilities that one comparison collects while some of them may be inherited.
const MAX_INHERITED: usize = 1000;

/// The rules that Confluent's registry and earlier releases lack. A history can break them although it was always checked.
const STRICTER_RULES: [&str; 12] = [
    "AMBIGUOUS_FIELD_ALIAS",
    "DRAFT_CHANGED",
    "DYNAMIC_REFERENCE",
    "FIELD_LABEL_NARROWED",
    "FIELD_TYPE_NARROWED",
    "INTEGER_NARROWED",
    "LOGICAL_TYPE_MISMATCH",
    "NUMBER_TOO_PRECISE",
    "ONE_OF_BRANCHES_OVERLAP",
    "REQUIRED_ENUM_NARROWED",
    "UNEVALUATED_EXTENDED",
    "UNKNOWN_REFERENCE",
];

/// Which earlier versions a new schema is compared with, and in which direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum CompatibilityLevel {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl CompatibilityLevel {
    /// Whether the new schema must read earlier data.
    pub(crate) fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    /// Whether earlier schemas must read the new data.
    pub(crate) fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    /// The number of latest versions to compare with.
    pub(crate) fn versions(self) -> usize {
        match self {
            Self::None => 0,
            Self::Backward | Self::Forward | Self::Full => 1,
            Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive => usize::MAX,
        }
    }
}

impl fmt::Display for CompatibilityLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// One reason why a reader's schema cannot read the data of a writer's schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Incompatibility {
    /// The name of the rule, as in Confluent's registry if it has the rule.
    pub(crate) rule: &'static str,
    /// The field or type.
    pub(crate) path: String,
    pub(crate) detail: String,
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {}", self.rule, self.path, self.detail)
    }
}

/// An operation needed more steps or more recursion than it is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is too complex: the limits are {STEPS} steps, and a chain of about 40 types")]
pub(crate) struct TooComplexError;

/// The steps that an operation has used.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StepBudget(usize);

impl StepBudget {
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), TooComplexError> {
        self.0 += steps;
        if self.0 > STEPS {
            Err(TooComplexError)
        } else {
            Ok(())
        }
    }
}

/// The first incompatibilities of a comparison.
#[derive(Clone, Debug, Default)]
pub(crate) struct Incompatibilities(pub(crate) Vec<Incompatibility>);

impl Incompatibilities {
    pub(crate) fn add(&mut self, rule: &'static str, path: impl fmt::Display, detail: impl fmt::Display) {
        // Those that may be removed as inherited must not crowd out one that stays.
        let may_be_inherited = self
            .0
            .last()
            .is_some_and(|last| STRICTER_RULES.contains(&last.rule));
        let limit = if may_be_inherited {
            MAX_INHERITED
        } else {
            MAX_INCOMPATIBILITIES
        };
        if self.0.len() < limit {
            self.0.push(Incompatibility {
                rule,
                path: format!("{:.300}", path.to_string()),
                detail: format!("{:.300}", detail.to_string()),
            });
        }
    }

    pub(crate) fn extend(&mut self, more: Self) {
        for found in more.0 {
            if self.0.len() < MAX_INCOMPATIBILITIES && !self.0.contains(&found) {
                self.0.push(found);
            }
        }
    }

    /// Removes the violations of [`STRICTER_RULES`] that the latest version has too. Often no schema could avoid them.
    pub(crate) fn remove_inherited(&mut self, of_latest: &Self) {
        if self.0.len() >= MAX_INHERITED {
            return;
        }
        // This rule marks the results of a second comparison, which is stricter as a whole.
        let are_all_stricter = self.0.iter().any(|found| found.rule == "KEYWORD_IGNORED");
        self.0.retain(|found| {
            let is_stricter = are_all_stricter || STRICTER_RULES.contains(&found.rule);
            !(is_stricter && of_latest.0.contains(found))
        });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The rules and their paths.
    #[cfg(test)]
    pub(crate) fn summary(&self) -> String {
        let found = self
            .0
            .iter()
            .map(|found| format!("{} {}", found.rule, found.path));
        found.collect::<Vec<_>>().join(", ")
    }
}
