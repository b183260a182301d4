//! Finds the cases in which rounding a number to a double could change a verdict, so that they can be refused.
//!
//! Rounding never reverses the order of two numbers. It only makes them equal, drops a fraction, or changes a remainder.

use std::collections::HashMap;

use serde_json::{Number, Value};

use super::keywords::{self, JsonTypes, items, members};
use super::{JsonSchema, address};
use crate::json;

/// The original text of each number that parsing has rounded, by the address of its value.
pub(crate) type RoundedNumbers = HashMap<usize, String>;

/// A parsed number, and its original text if it was rounded.
type SourceNumber<'a> = (&'a Value, Option<&'a String>);

/// The significant digits of a JSON number, and the power of ten of the last one. The sign is dropped.
pub(crate) fn decimal(text: &str) -> (String, i64) {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let digits = all.trim_start_matches('-').trim_matches('0');
    if digits.is_empty() {
        return (String::new(), 0);
    }
    let shift = all.trim_end_matches('0').len() as i64 - whole.len() as i64;
    // A positive exponent of that size is a parse error.
    (
        digits.to_owned(),
        i64::from(exponent.parse().unwrap_or(i32::MIN)) - shift,
    )
}

/// The decimal that a parsed number stands for.
pub(crate) fn parsed_text(number: &Number) -> String {
    match number.as_f64() {
        // In this range, a double is compared with 64-bit integers by its binary value.
        Some(double) if number.is_f64() && (9e15..2e19).contains(&double.abs()) => format!("{double:.0}"),
        _ => number.to_string(),
    }
}

fn is_rounded(text: &str) -> bool {
    text.parse::<Number>()
        .is_ok_and(|number| number.is_f64() && decimal(text) != decimal(&parsed_text(&number)))
}

/// Finds the rounded numbers of `value`, which was parsed from `text`.
pub(crate) fn find_rounded(text: &str, value: &Value) -> Result<RoundedNumbers, String> {
    if !json::Outline::of(text).may_round {
        return Ok(RoundedNumbers::new());
    }
    let (quoted, mut found) = (json::quote_tokens(text, is_rounded), RoundedNumbers::new());
    if quoted == text {
        return Ok(found);
    }
    let quoted = json::parse(&quoted)?;
    let mut pending = vec![(value, &quoted)];
    while let Some((parsed, exact)) = pending.pop() {
        if let (Value::Number(_), Value::String(original)) = (parsed, exact) {
            found.insert(address(parsed), original.clone());
        }
        pending.extend(children(parsed).zip(children(exact)));
    }
    Ok(found)
}

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    items(value)
        .iter()
        .chain(members(value).map(|(_, member)| member))
}

/// The given values and everything in them.
fn descendants(mut pending: Vec<&Value>) -> impl Iterator<Item = &Value> {
    std::iter::from_fn(move || {
        let value = pending.pop()?;
        pending.extend(children(value));
        Some(value)
    })
}

fn numbers_in<'a>(values: Vec<&'a Value>, rounded: &'a RoundedNumbers) -> Vec<SourceNumber<'a>> {
    descendants(values)
        .filter(|value| value.is_number())
        .map(|number| (number, rounded.get(&address(number))))
        .collect()
}

/// A rounded number that has the same double as a different number.
fn collision<'a>(numbers: &[SourceNumber<'a>]) -> Option<&'a String> {
    let mut seen = HashMap::new();
    numbers.iter().find_map(|&(number, text)| {
        // Adding zero gives both zeros the same bits.
        let first = *seen.entry((number.as_f64()? + 0.0).to_bits()).or_insert(text);
        text.or(first).filter(|_| first != text)
    })
}

impl JsonSchema {
    pub(super) fn all_subschemas(&self) -> impl Iterator<Item = &Value> {
        descendants(self.documents.iter().collect()).filter(|value| self.subschemas.contains(&address(value)))
    }

    /// The numbers outside of annotations, in an order that does not depend on the order of members.
    fn constraint_numbers(&self) -> Vec<SourceNumber<'_>> {
        let constraints = self.all_subschemas().flat_map(keywords::plain_keywords);
        numbers_in(constraints.map(|(_, value)| value).collect(), &self.rounded)
    }

    fn rounded_factor(&self) -> Option<&String> {
        self.all_subschemas()
            .find_map(|schema| self.rounded.get(&address(schema.get("multipleOf")?)))
    }

    /// One of `numbers` that is an integer only after rounding, if this schema asks for integers.
    fn lost_fraction<'a>(&self, numbers: &[SourceNumber<'a>]) -> Option<&'a String> {
        let lost = numbers.iter().find_map(|&(number, text)| {
            text.filter(|text| JsonTypes::of(number) == JsonTypes::INTEGER && decimal(text).1 < 0)
        })?;
        self.all_subschemas()
            .any(|schema| JsonTypes::declared(schema).intersection(JsonTypes::NUMBER) == JsonTypes::INTEGER)
            .then_some(lost)
    }

    /// Fails if rounding could decide whether `value`, which was parsed from `text`, is valid.
    pub(crate) fn check_precision(&self, value: &Value, text: &str) -> Result<(), String> {
        let rounded = find_rounded(text, value)?;
        if rounded.is_empty() && self.rounded.is_empty() {
            return Ok(());
        }
        let given = numbers_in(vec![value], &rounded);
        let has_factor = self
            .all_subschemas()
            .any(|schema| schema["multipleOf"].is_number());
        let doubtful = collision(&[given.clone(), self.constraint_numbers()].concat())
            .or_else(|| self.lost_fraction(&given))
            .or_else(|| self.rounded_factor())
            .or_else(|| rounded.values().min().filter(|_| has_factor));
        doubtful.map_or(Ok(()), |number| {
            Err(format!(
                "the number {number:.100} has too many digits to be checked exactly; write this record with a serializer, or as bytes"
            ))
        })
    }

    /// A number whose rounding could decide whether this schema reads `writer`.
    pub(super) fn incomparable_number<'a>(
        &'a self,
        writer: &'a Self,
        is_equivalent: bool,
    ) -> Option<&'a String> {
        if self.rounded.is_empty() && writer.rounded.is_empty() {
            return None;
        }
        let (read, written) = (self.constraint_numbers(), writer.constraint_numbers());
        if is_equivalent && read == written {
            return None;
        }
        self.lost_fraction(&written)
            .or_else(|| collision(&[read, written].concat()))
            .or_else(|| self.rounded_factor())
            .or_else(|| writer.rounded_factor())
    }

    /// Prints a part of this schema with sorted members, and with all digits of its numbers.
    pub(super) fn print_exactly(&self, value: &Value) -> String {
        match value {
            _ if self.rounded.is_empty() => value.to_string(),
            Value::Array(list) => {
                let parts: Vec<_> = list.iter().map(|item| self.print_exactly(item)).collect();
                format!("[{}]", parts.join(","))
            }
            Value::Object(_) => {
                let parts: Vec<_> = members(value)
                    .map(|(name, member)| format!("{}:{}", Value::from(name), self.print_exactly(member)))
                    .collect();
                format!("{{{}}}", parts.join(","))
            }
            _ => self
                .rounded
                .get(&address(value))
                .cloned()
                .unwrap_or_else(|| value.to_string()),
        }
    }
}
