//! Recognizes schemas that differ only in annotations, however complex they are.

use std::collections::HashSet;

use serde_json::Value;

use super::{JsonSchema, address, keywords};
use crate::compatibility::{StepBudget, TooComplexError};

impl JsonSchema {
    /// Whether each pair of a subschema of `self` and one of `other` has the same constraints.
    pub(super) fn has_same_constraints<'a>(
        &'a self,
        other: &'a Self,
        mut pairs: Vec<(&'a Value, &'a Value)>,
        budget: &mut StepBudget,
    ) -> Result<bool, TooComplexError> {
        let mut seen = HashSet::new();
        while let Some((left, right)) = pairs.pop() {
            if !seen.insert((address(left), address(right))) {
                continue;
            }
            let [own, others] = [left, right].map(keywords::subschemas);
            budget.spend(1 + own.len() + others.len() + keywords::weight(left) + keywords::weight(right))?;
            let names = |schema| keywords::dependencies(schema).filter(|(_, required)| required.is_array());
            let targets = (self.target(left), other.target(right));
            let is_same = (*left == false) == (*right == false)
                && keywords::plain_keywords(left) == keywords::plain_keywords(right)
                && self.rejects_zero_fraction(left) == other.rejects_zero_fraction(right)
                && names(left).eq(names(right))
                && targets.0.is_some() == targets.1.is_some()
                && own
                    .iter()
                    .map(|(path, _)| path)
                    .eq(others.iter().map(|(path, _)| path));
            if !is_same {
                return Ok(false);
            }
            pairs.extend(targets.0.zip(targets.1));
            pairs.extend(own.into_iter().zip(others).map(|(left, right)| (left.1, right.1)));
        }
        Ok(true)
    }
}
