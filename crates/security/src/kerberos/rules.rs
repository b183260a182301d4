//! Maps a Kerberos principal to a user name (`sasl.kerberos.principal.to.local.rules`), as Kafka's `KerberosShortNamer` does.

use regex::{Captures, Regex};

use super::KerberosName;
use crate::principal::{expand_groups, has_named_groups};

const RULE_SYNTAX: &str =
    r"(?-u)\ARULE:\[(\d+):(?u:([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?)/?([LU])?\z";

/// The ordered rules that map Kerberos principals to user names. The first rule that matches applies.
#[derive(Clone, Debug)]
pub struct LocalNameRules {
    texts: Vec<String>,
    /// The rules, in order. A `None` entry is the `DEFAULT` rule.
    rules: Vec<Option<LocalNameRule>>,
    default_realm: Option<String>,
}

#[derive(Clone, Debug)]
struct LocalNameRule {
    components: usize,
    format: String,
    filter: Option<Regex>,
    substitution: Option<(Regex, String)>,
    /// How many matches of the rule's `s/…/…/` pattern are replaced. 0 means all (the `g` flag).
    limit: usize,
    convert_case: fn(&str) -> String,
}

/// Why a rule cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid rule {rule:?}: {why}")]
pub struct InvalidLocalNameRule {
    rule: String,
    why: String,
}

impl PartialEq for LocalNameRules {
    fn eq(&self, other: &Self) -> bool {
        (&self.texts, &self.default_realm) == (&other.texts, &other.default_realm)
    }
}

impl Eq for LocalNameRules {}

impl LocalNameRules {
    /// Parses the rules. `DEFAULT` maps the principals of `default_realm` to their first component.
    pub fn parse(texts: Vec<String>, default_realm: Option<String>) -> Result<Self, InvalidLocalNameRule> {
        let rule = |text: &String| {
            let rule = (text != "DEFAULT")
                .then(|| LocalNameRule::parse(text))
                .transpose();
            rule.map_err(|why| InvalidLocalNameRule {
                rule: text.clone(),
                why,
            })
        };
        let rules = texts.iter().map(rule).collect::<Result<_, _>>()?;
        Ok(Self {
            texts,
            rules,
            default_realm,
        })
    }

    /// The user name of a principal, or `None` if it must be rejected.
    pub fn local_name(&self, principal: &KerberosName) -> Option<String> {
        let is_simple = |name: &str| !name.is_empty() && !name.contains(['/', '@']);
        let parts = std::iter::once(&principal.realm).chain(&principal.components);
        let parts: Vec<&str> = parts.map(String::as_str).collect();
        // A separator inside a component could make one principal look like another to a rule.
        if !(2..=3).contains(&parts.len()) || !parts.iter().all(|part| is_simple(part)) {
            return None;
        }
        let name = self.rules.iter().find_map(|rule| match rule {
            Some(rule) => rule.apply(&parts),
            None => (self.default_realm.as_deref() == Some(parts[0])).then(|| parts[1].to_owned()),
        });
        name.filter(|name| is_simple(name))
    }
}

impl LocalNameRule {
    fn parse(text: &str) -> Result<Self, String> {
        let expected =
            "expected DEFAULT or RULE:[N:FORMAT](FILTER)s/PATTERN/REPLACEMENT/, optionally with g, /L or /U";
        let syntax = Regex::new(RULE_SYNTAX).expect("a valid pattern");
        let groups = syntax.captures(text).ok_or(expected)?;
        let group = |number| groups.get(number).map(|group| group.as_str());
        let compile = |pattern: &str| {
            Regex::new(&crate::java_regex::expand_quotations(pattern)).map_err(|error| error.to_string())
        };
        let components: usize = groups[1].parse().map_err(|_| expected)?;
        if format(&groups[2], |index| (index <= components).then_some("")).is_none() {
            return Err(format!("the format may refer only to $0 to ${components}"));
        }
        let substitution = group(4)
            .map(compile)
            .transpose()?
            .zip(group(5).map(str::to_owned));
        if substitution
            .as_ref()
            .is_some_and(|(pattern, replacement)| !has_named_groups(pattern, replacement))
        {
            return Err("the replacement refers to a group that the pattern does not name".to_owned());
        }
        Ok(Self {
            components,
            format: groups[2].to_owned(),
            filter: group(3)
                .map(|filter| compile(&format!(r"\A(?:{filter})\z")))
                .transpose()?,
            substitution,
            limit: usize::from(group(6).is_none()),
            convert_case: match group(7) {
                Some("L") => str::to_lowercase,
                Some(_) => str::to_uppercase,
                None => str::to_owned,
            },
        })
    }

    /// Applies the rule to a principal, whose realm and name components are `parts`. Returns the user name, or `None`
    /// if the rule does not match.
    fn apply(&self, parts: &[&str]) -> Option<String> {
        if parts.len() - 1 != self.components {
            return None;
        }
        let mut name = format(&self.format, |index| parts.get(index).copied())?;
        if self.filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
            return None;
        }
        if let Some((pattern, replacement)) = &self.substitution {
            let replace = |groups: &Captures<'_>| expand_groups(replacement, groups);
            name = pattern.replacen(&name, self.limit, replace).into_owned();
        }
        Some((self.convert_case)(&name))
    }
}

/// Expands a rule's format string, replacing each `$N` with part N of the principal. Returns `None` if a `$` refers to
/// no part.
fn format<'a>(template: &str, part: impl Fn(usize) -> Option<&'a str>) -> Option<String> {
    let mut pieces = template.split('$');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let literal = piece.trim_start_matches(|character: char| character.is_ascii_digit());
        text.push_str(part(piece[..piece.len() - literal.len()].parse().ok()?)?);
        text.push_str(literal);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(rules: &str) -> Result<LocalNameRules, InvalidLocalNameRule> {
        LocalNameRules::parse(
            rules.split(',').map(str::to_owned).collect(),
            Some("HOME".to_owned()),
        )
    }

    #[test]
    fn the_first_matching_rule_gives_the_user_name() {
        for (rules, principal, expected) in [
            ("DEFAULT", "alice@HOME", Some("alice")),
            ("DEFAULT", "app/host@HOME", Some("app")),
            ("DEFAULT", "alice@OTHER", None),
            ("DEFAULT", "a/b/c@HOME", None),
            (
                "RULE:[1:$1@$0](.*@OTHER)s/@.*///L,DEFAULT",
                "Bob@OTHER",
                Some("bob"),
            ),
            (
                "RULE:[1:$1@$0](.*@OTHER)s/@.*//L,DEFAULT",
                "Bob@HOME",
                Some("Bob"),
            ),
            ("RULE:[1:$1@$0](.*@OTHER)s/@.*//", "bob@OTHER.EVIL", None),
            ("RULE:[1:$1@$0](.*@HOME)s/@.*//", "admin@x@HOME", None),
            ("RULE:[1:$1],RULE:[2:$2-$1]/U", "app/host@X", Some("HOST-APP")),
            (r"RULE:[2:$1](App\..*)s/App\.(.*)/$1x/g", "App.a/h@X", Some("ax")),
            ("RULE:[1:$1]s/a/b/", "aa@X", Some("ba")),
            ("RULE:[1:$1]s/a/b/g", "aa@X", Some("bb")),
            ("RULE:[1:$1@$0],DEFAULT", "alice@HOME", None),
            ("RULE:[1:$1]s/.*//", "alice@HOME", None),
        ] {
            let name = KerberosName::parse(principal, None).expect("valid");
            let found = parse(rules).expect(rules).local_name(&name);
            assert_eq!(found.as_deref(), expected, "{rules} {principal}");
        }
    }

    #[test]
    fn invalid_rules_are_rejected() {
        for rule in [
            "default",
            "RULE:[1:$2]",
            "RULE:[1:$]",
            "RULE:[1:$1]/X",
            "RULE:[1:$1]([)",
            "RULE:[1:$1]s/a/${b}/",
        ] {
            assert_eq!(parse(rule).expect_err(rule).rule, rule);
        }
    }
}
