//! JSON Schema, from draft 4 to 2020-12. One code path reads the keywords of all drafts.
//!
//! A `$ref` resolves to a place in the schema or in a referenced schema. Its URL is only a name, and is never fetched.

mod compatibility;
mod drafts;
pub(crate) mod envelope;
mod equality;
mod evaluated;
mod field_type;
mod keywords;
pub(crate) mod numbers;
mod rows;
#[cfg(test)]
mod tests;
mod validate;

use std::collections::{HashMap, HashSet};
use std::sync::OnceLock;

use percent_encoding::percent_decode_str;
use regex::{Regex, RegexBuilder};
use serde_json::Value;

use crate::compatibility::{StepBudget, TooComplexError};
use crate::json;
use crate::source::{ReferencedSchema, SchemaOrigin};

/// The longest URL in `$id` or `$ref`.
const MAX_URL_BYTES: usize = 2000;
/// The most `$id` and `$anchor` keywords, and the most `$ref` keywords, in a schema and its references.
const MAX_LINKS: usize = 20_000;

/// A parsed JSON schema.
#[derive(Debug)]
pub(crate) struct JsonSchema {
    /// The schema, followed by those that it refers to. They are boxed because `targets` relies on their addresses.
    documents: Box<[Value]>,
    /// The document and the JSON pointer that each `$ref` leads to, by the address of its value.
    targets: HashMap<usize, (usize, String)>,
    /// Whether some subschema [depends on the draft](keywords::depends_on_draft).
    depends_on_draft: bool,
    has_dynamic_reference: bool,
    /// The addresses of the values that are schemas, and not data such as a `const`.
    subschemas: HashSet<usize>,
    /// The draft of each subschema, by its address.
    drafts: OnceLock<HashMap<usize, u16>>,
    rounded: numbers::RoundedNumbers,
    validator: OnceLock<Result<jsonschema::Validator, String>>,
}

/// Checks the keywords of every subschema, and resolves each `$ref`.
struct RefResolver<'a> {
    /// The place of each document, `$id` and `$anchor`, by URL.
    named: HashMap<String, (usize, String)>,
    /// Each `$ref` that is not resolved yet, with its document and its base URL.
    unresolved: Vec<(&'a Value, usize, String)>,
    visited: HashSet<usize>,
    depends_on_draft: bool,
    has_dynamic_reference: bool,
    origin: SchemaOrigin,
}

pub(crate) fn address(value: &Value) -> usize {
    std::ptr::from_ref(value).addr()
}

/// Resolves a URL without a fragment against a base URL.
fn join(base: &str, url: &str) -> String {
    if url.is_empty() {
        return base.to_owned();
    }
    if url.split('/').next().is_some_and(|first| first.contains(':')) {
        return url.to_owned();
    }
    let root_segments = if base.contains("://") { 3 } else { 0 };
    let mut segments: Vec<&str> = base.split('/').collect();
    segments.truncate(if url.starts_with('/') {
        root_segments
    } else {
        (segments.len() - 1).max(root_segments)
    });
    for segment in url.split('/') {
        match segment {
            "" | "." => {}
            ".." if segments.len() > root_segments => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}

impl<'a> RefResolver<'a> {
    fn walk(
        &mut self,
        schema: &'a Value,
        document: usize,
        pointer: &mut String,
        base: &str,
    ) -> Result<(), String> {
        if !self.visited.insert(address(schema)) {
            return Ok(());
        }
        if self.origin == SchemaOrigin::Submitted && document == 0 {
            keywords::check(schema).map_err(|reason| format!("#{pointer}: {reason}"))?;
        }
        self.depends_on_draft |= keywords::depends_on_draft(schema);
        self.has_dynamic_reference |= keywords::has_dynamic_reference(schema);
        let id = schema["$id"].as_str().or_else(|| schema["id"].as_str());
        let (url, fragment) = id.map_or(("", ""), |id| id.split_once('#').unwrap_or((id, "")));
        let own_base = (!url.is_empty()).then(|| join(base, url));
        let base = own_base.as_deref().unwrap_or(base);
        let anchors = [
            Some(fragment),
            schema["$anchor"].as_str(),
            schema["$dynamicAnchor"].as_str(),
        ];
        let anchors = anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty());
        for name in anchors
            .map(|anchor| format!("{base}#{anchor}"))
            .chain(own_base.clone())
        {
            if name.len().max(pointer.len()) > MAX_URL_BYTES {
                return Err(format!(
                    "an $id, an $anchor or its location is longer than {MAX_URL_BYTES} bytes"
                ));
            }
            self.named
                .entry(name)
                .or_insert_with(|| (document, pointer.clone()));
        }
        if let Some(reference) = schema.get("$ref") {
            if reference.as_str().is_some_and(|url| url.len() > MAX_URL_BYTES) {
                return Err(format!("a $ref is longer than {MAX_URL_BYTES} bytes"));
            }
            self.unresolved.push((reference, document, base.to_owned()));
        }
        if self.named.len().max(self.unresolved.len()) > MAX_LINKS {
            return Err(format!("it has more than {MAX_LINKS} $id or $ref keywords"));
        }
        let length = pointer.len();
        for (segments, subschema) in keywords::subschemas(schema) {
            pointer.push_str(&segments);
            self.walk(subschema, document, pointer, base)?;
            pointer.truncate(length);
        }
        Ok(())
    }

    /// The document, the JSON pointer and the base URL of a `$ref`'s target.
    fn locate(&self, reference: &str, base: &str) -> Option<(usize, String, String)> {
        let (url, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let fragment = percent_decode_str(fragment).decode_utf8().ok()?;
        [join(base, url), url.to_owned()].into_iter().find_map(|url| {
            let (document, pointer) = self.named.get(&url)?;
            if fragment.is_empty() || fragment.starts_with('/') {
                return Some((*document, format!("{pointer}{fragment}"), url));
            }
            let (document, pointer) = self.named.get(&format!("{url}#{fragment}"))?;
            Some((*document, pointer.clone(), url))
        })
    }
}

impl JsonSchema {
    pub(crate) fn parse(
        text: &str,
        references: &[ReferencedSchema],
        origin: SchemaOrigin,
    ) -> Result<Self, String> {
        let referenced = references
            .iter()
            .map(|reference| (reference.name.as_str(), reference.text.as_str()));
        let (names, texts): (Vec<&str>, Vec<&str>) = [("", text)].into_iter().chain(referenced).unzip();
        if names.iter().any(|name| name.len() > MAX_URL_BYTES) {
            return Err(format!(
                "the name of a reference is longer than {MAX_URL_BYTES} bytes"
            ));
        }
        let documents: Box<[Value]> = texts.iter().copied().map(json::parse).collect::<Result<_, _>>()?;
        let mut rounded = HashMap::new();
        for (text, document) in texts.into_iter().zip(&documents) {
            rounded.extend(numbers::find_rounded(text, document)?);
        }
        let mut resolver = RefResolver {
            named: HashMap::new(),
            unresolved: Vec::new(),
            visited: HashSet::new(),
            depends_on_draft: false,
            has_dynamic_reference: false,
            origin,
        };
        for (document, name) in names.into_iter().enumerate() {
            let name = name.trim_end_matches('#');
            for url in [name.to_owned(), join("", name)] {
                resolver.named.entry(url).or_insert((document, String::new()));
            }
            resolver.walk(&documents[document], document, &mut String::new(), name)?;
        }
        let mut targets = HashMap::new();
        while let Some((reference, source, base)) = resolver.unresolved.pop() {
            let url = reference.as_str().unwrap_or_default();
            let located = resolver.locate(url, &base);
            match located.and_then(|place| Some((documents[place.0].pointer(&place.1)?, place))) {
                Some((target, (document, mut pointer, base))) => {
                    // The target may be under an unknown keyword, which the first walk skipped.
                    resolver.walk(target, document, &mut pointer, &base)?;
                    targets.insert(address(reference), (document, pointer));
                }
                // Validators have the meta-schemas built in.
                None if origin == SchemaOrigin::Stored
                    || source > 0
                    || url.contains("://json-schema.org/") => {}
                None => {
                    return Err(format!(
                        "the $ref {url:?} is neither in the schema nor in its references. Files and URLs are never read: \
                         register that schema, and add a reference with the URL as its name"
                    ));
                }
            }
        }
        Ok(Self {
            depends_on_draft: resolver.depends_on_draft,
            has_dynamic_reference: resolver.has_dynamic_reference,
            subschemas: resolver.visited,
            drafts: OnceLock::new(),
            rounded,
            validator: OnceLock::new(),
            documents,
            targets,
        })
    }

    /// Whether a subschema refers to something that the registry does not have, such as a meta-schema.
    fn has_unknown_target(&self, schema: &Value) -> bool {
        schema
            .get("$ref")
            .is_some_and(|reference| !self.targets.contains_key(&address(reference)))
    }

    fn root(&self) -> &Value {
        &self.documents[0]
    }

    /// The schema that the `$ref` of `schema` leads to.
    fn target(&self, schema: &Value) -> Option<&Value> {
        let (document, pointer) = self.targets.get(&address(schema.get("$ref")?))?;
        self.documents[*document].pointer(pointer)
    }

    /// The text with sorted members.
    pub(crate) fn normalized(&self) -> String {
        self.print_exactly(self.root())
    }

    /// Like [`Self::normalized`], with rounded numbers. Earlier releases stored this text, and lookups must still find it.
    pub(crate) fn comparable(&self) -> String {
        self.root().to_string()
    }

    pub(crate) fn title(&self) -> Option<&str> {
        self.root()["title"].as_str()
    }
}

/// Gives `\d`, `\w` and `\b` their ECMAScript meaning. In the `regex` crate they cover all of Unicode.
fn with_ascii_classes(pattern: &str) -> String {
    let (mut translated, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        if character != '\\' {
            translated.push(character);
            continue;
        }
        match characters.next() {
            Some('d') => translated += "[0-9]",
            Some('D') => translated += "[^0-9]",
            Some('w') => translated += "[0-9A-Za-z_]",
            Some('W') => translated += "[^0-9A-Za-z_]",
            Some('b') => translated += r"(?-u:\b)",
            other => translated.extend([character].into_iter().chain(other)),
        }
    }
    translated
}

/// The regular expressions that one operation has compiled.
#[derive(Default)]
struct PatternCache<'a>(HashMap<&'a str, Option<Regex>>);

impl<'a> PatternCache<'a> {
    /// Whether `text` matches. `None` if the pattern is too large, or needs backtracking.
    fn is_match(
        &mut self,
        pattern: &'a str,
        text: &str,
        budget: &mut StepBudget,
    ) -> Result<Option<bool>, TooComplexError> {
        const COMPILED_BYTES: usize = 256 << 10;
        const STEPS_TO_COMPILE: usize = 10_000;
        budget.spend(if self.0.contains_key(pattern) {
            1 + text.len() / 16
        } else {
            STEPS_TO_COMPILE + pattern.len()
        })?;
        let compile = || {
            RegexBuilder::new(&with_ascii_classes(pattern))
                .size_limit(COMPILED_BYTES)
                .dfa_size_limit(COMPILED_BYTES)
                .build()
                .ok()
        };
        Ok(self
            .0
            .entry(pattern)
            .or_insert_with(compile)
            .as_ref()
            .map(|regex| regex.is_match(text)))
    }
}
