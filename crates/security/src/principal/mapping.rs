//! Maps a certificate's distinguished name to a principal (`ssl.principal.mapping.rules`).

use regex::{Captures, Regex};

use super::Principal;

/// An ordered list of mapping rules. The first rule that matches the whole name applies.
#[derive(Clone, Debug)]
pub struct PrincipalMapping(Vec<MappingRule>);

#[derive(Clone, Debug)]
enum MappingRule {
    /// Use the distinguished name unchanged.
    Default,
    /// Replaces the name according to a pattern.
    Replace {
        pattern: Regex,
        replacement: String,
        letters: CaseConversion,
    },
}

#[derive(Clone, Copy, Debug)]
enum CaseConversion {
    Unchanged,
    Lower,
    Upper,
}

/// Why mapping rules cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMapping {
    /// The text is not a valid rule.
    #[error(
        "invalid rule at {0:?}: expected DEFAULT, or RULE:PATTERN/REPLACEMENT/ optionally followed by L or U, with commas between rules"
    )]
    Shape(String),
    /// A pattern is not a valid regular expression. Unlike in Java, look-around and back-references are not supported.
    #[error("the pattern {pattern:?} is not a valid regular expression: {why}")]
    Pattern {
        /// The pattern as configured.
        pattern: String,
        /// The regular expression compiler's error message.
        why: String,
    },
    /// A replacement that names a group which its pattern does not have. Every certificate would become the same user.
    #[error(
        "the replacement {replacement:?} refers to a group that the pattern does not name; write (?<name>…) in the pattern"
    )]
    UnknownGroup {
        /// The replacement as configured.
        replacement: String,
    },
}

impl Default for PrincipalMapping {
    fn default() -> Self {
        Self(vec![MappingRule::Default])
    }
}

impl PrincipalMapping {
    /// Parses the rules. Patterns may contain commas, so the text cannot simply be split. Empty text means `DEFAULT`.
    pub fn parse(text: &str) -> Result<Self, InvalidMapping> {
        let mut rest = text.trim();
        if rest.is_empty() {
            return Ok(Self::default());
        }
        let mut rules = Vec::new();
        while !rest.is_empty() {
            let shape = || InvalidMapping::Shape(rest.to_owned());
            let (rule, after) = MappingRule::read(rest)?.ok_or_else(shape)?;
            rules.push(rule);
            let after = after.trim_start();
            rest = match after.strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if after.is_empty() => after,
                None => return Err(shape()),
            };
        }
        Ok(Self(rules))
    }

    /// Maps a distinguished name. Returns `None` if no rule matches or the result is empty; the client must then be
    /// rejected.
    pub fn principal(&self, distinguished_name: &str) -> Option<Principal> {
        let name = self.0.iter().find_map(|rule| rule.apply(distinguished_name))?;
        (!name.is_empty()).then(|| Principal::user(&name))
    }
}

impl MappingRule {
    /// Parses the rule at the start of `text`, and returns it with the remaining text.
    fn read(text: &str) -> Result<Option<(Self, &str)>, InvalidMapping> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok(Some((Self::Default, rest)));
        }
        let parts = text.strip_prefix("RULE:").and_then(to_slash);
        let Some((pattern, (replacement, rest))) =
            parts.and_then(|(pattern, rest)| Some((pattern, to_slash(rest)?)))
        else {
            return Ok(None);
        };
        let (letters, rest) = match rest.as_bytes().first() {
            Some(b'L') => (CaseConversion::Lower, &rest[1..]),
            Some(b'U') => (CaseConversion::Upper, &rest[1..]),
            _ => (CaseConversion::Unchanged, rest),
        };
        let compiled = Regex::new(&format!(
            r"\A(?:{})\z",
            crate::java_regex::expand_quotations(pattern)
        ))
        .map_err(|error| InvalidMapping::Pattern {
            pattern: pattern.to_owned(),
            why: error.to_string(),
        })?;
        if !has_named_groups(&compiled, replacement) {
            let replacement = replacement.to_owned();
            return Err(InvalidMapping::UnknownGroup { replacement });
        }
        let rule = Self::Replace {
            pattern: compiled,
            replacement: replacement.to_owned(),
            letters,
        };
        Ok(Some((rule, rest)))
    }

    fn apply(&self, name: &str) -> Option<String> {
        match self {
            Self::Default => Some(name.to_owned()),
            Self::Replace {
                pattern,
                replacement,
                letters,
            } => {
                let expanded = expand_groups(replacement, &pattern.captures(name)?);
                Some(match letters {
                    CaseConversion::Unchanged => expanded,
                    CaseConversion::Lower => expanded.to_lowercase(),
                    CaseConversion::Upper => expanded.to_uppercase(),
                })
            }
        }
    }
}

/// Splits `text` at the first unescaped slash.
fn to_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    for (at, character) in text.char_indices() {
        match character {
            '/' if !escaped => return Some((&text[..at], &text[at + 1..])),
            '\\' => escaped = !escaped,
            _ => escaped = false,
        }
    }
    None
}

/// Whether the pattern has every group that the replacement refers to as `${name}`.
pub(crate) fn has_named_groups(pattern: &Regex, replacement: &str) -> bool {
    let mut rest = replacement.chars();
    while let Some(character) = rest.next() {
        if character == '\\' {
            rest.next();
        } else if let ('$', Some(reference)) = (character, rest.as_str().strip_prefix('{')) {
            let name = reference.split_once('}').map(|(name, _)| name);
            if name.is_none() || !pattern.capture_names().any(|known| known == name) {
                return false;
            }
        }
    }
    true
}

/// Expands group references as Java does. A reference takes as many digits as still form a valid group number, and a
/// backslash escapes the next character. A number that names no group is left as it is.
pub(crate) fn expand_groups(replacement: &str, groups: &Captures<'_>) -> String {
    let mut expanded = String::new();
    let mut rest = replacement.chars().peekable();
    while let Some(character) = rest.next() {
        match character {
            '\\' => expanded.extend(rest.next()),
            '$' if rest.next_if_eq(&'{').is_some() => {
                let name: String = rest.by_ref().take_while(|&next| next != '}').collect();
                expanded.push_str(groups.name(&name).map_or("", |group| group.as_str()));
            }
            '$' => {
                let mut number = None;
                while let Some(digit) = rest.peek().and_then(|next| next.to_digit(10)) {
                    let longer = number.unwrap_or(0) * 10 + digit as usize;
                    if longer >= groups.len() {
                        break;
                    }
                    number = Some(longer);
                    rest.next();
                }
                match number {
                    Some(number) => expanded.push_str(groups.get(number).map_or("", |group| group.as_str())),
                    None => expanded.push('$'),
                }
            }
            other => expanded.push(other),
        }
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(rules: &str, name: &str) -> Option<String> {
        let mapping = PrincipalMapping::parse(rules).expect(rules);
        mapping.principal(name).map(|principal| principal.to_string())
    }

    #[test]
    fn the_first_matching_rule_applies() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,\
                     RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L , \
                     RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U,DEFAULT";
        for (name, user) in [
            ("CN=kafka-server1,OU=ServiceUsers,O=x", "User:kafka-server1"),
            ("CN=Kafka1,OU=SME,O=mycp,L=Fulton,ST=MD,C=US", "User:kafka1@sme"),
            ("cn=abc,x=y", "User:ABC"),
            ("O=nobody", "User:O=nobody"),
        ] {
            assert_eq!(map(rules, name).as_deref(), Some(user));
        }
        for default in ["", " ", "DEFAULT"] {
            assert_eq!(map(default, "CN=a,O=b").as_deref(), Some("User:CN=a,O=b"));
        }
    }

    #[test]
    fn rules_must_match_the_whole_name() {
        assert_eq!(map("RULE:CN=(.*)/$1/", "CN=a").as_deref(), Some("User:a"));
        assert_eq!(map("RULE:CN=a/admin/", "CN=ab"), None);
        assert_eq!(map("RULE:CN=a/admin/", "O=x,CN=a"), None);
        assert_eq!(map("RULE:CN=(.*),O=x/$1/", "CN=,O=x"), None, "nobody has no name");
    }

    #[test]
    fn group_references_expand_as_in_java() {
        for (replacement, user) in [
            ("$1x", "User:ax"),
            ("$12", "User:a2"),
            ("$0", "User:CN=a"),
            ("\\$1\\/", "User:$1/"),
            ("$3$", "User:$3$"),
        ] {
            let rules = format!("RULE:CN=(.)/{replacement}/");
            assert_eq!(map(&rules, "CN=a").as_deref(), Some(user), "{replacement}");
        }
    }

    #[test]
    fn a_named_group_is_replaced_or_the_rule_is_rejected() {
        let rule = |replacement| format!("RULE:^CN=(?<name>[^,]+).*$/{replacement}/L");
        assert_eq!(
            map(&rule("${name}@x"), "CN=Billing,O=a").as_deref(),
            Some("User:billing@x")
        );
        for replacement in ["${nmae}", "${name", "${}"] {
            let error = PrincipalMapping::parse(&rule(replacement)).err();
            assert!(
                matches!(error, Some(InvalidMapping::UnknownGroup { .. })),
                "{replacement}"
            );
        }
    }

    #[test]
    fn errors_show_where_the_invalid_rule_begins() {
        let shape = |at: &str| InvalidMapping::Shape(at.to_owned());
        for (rules, at) in [
            ("default", "default"),
            ("DEFAULT,RULE:a/b", "RULE:a/b"),
            ("RULE:a/b/X", "RULE:a/b/X"),
            ("DEFAULT DEFAULT", "DEFAULT DEFAULT"),
        ] {
            assert_eq!(PrincipalMapping::parse(rules).err(), Some(shape(at)));
        }
        for pattern in ["(?=a)b", "(", r"(a)\1"] {
            let error = PrincipalMapping::parse(&format!("RULE:{pattern}/b/")).err();
            assert!(matches!(error, Some(InvalidMapping::Pattern { .. })), "{pattern}");
        }
    }
}
