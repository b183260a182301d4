//! JAAS files, which group login modules into named sections, and the JVM options that name such a file.

use std::collections::BTreeMap;

use super::tokens::{JaasSourceKind, JaasToken, JaasTokenizer};
use super::{InvalidJaas, LoginModule};
use crate::Secret;

/// The Java system property that names the JAAS file.
pub const JAAS_FILE_PROPERTY: &str = "java.security.auth.login.config";

/// A parsed JAAS file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JaasFile(BTreeMap<String, Vec<LoginModule>>);

/// Why a JAAS file cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct InvalidJaasFile {
    /// The line at which parsing stopped, from 1.
    pub line: usize,
    /// The syntax error at that position.
    pub problem: InvalidJaas,
}

impl JaasFile {
    /// Reads `Name { package.Class required name="value" …; … };`. As in Java, `${name}` in a value stands for one of the
    /// system `properties`.
    pub fn parse(text: &str, properties: &BTreeMap<String, String>) -> Result<Self, InvalidJaasFile> {
        let mut tokens = JaasTokenizer::new(text.trim_start_matches('\u{feff}'), JaasSourceKind::File);
        Self::read(&mut tokens, properties).map_err(|problem| InvalidJaasFile {
            line: tokens.line(),
            problem,
        })
    }

    fn read(
        tokens: &mut JaasTokenizer<'_>,
        properties: &BTreeMap<String, String>,
    ) -> Result<Self, InvalidJaas> {
        let mut sections = BTreeMap::new();
        while let Some(token) = tokens.read()? {
            let name = match token {
                JaasToken::Semicolon => continue,
                JaasToken::Text(name) if tokens.read()? == Some(JaasToken::Open) => name,
                _ => return Err(InvalidJaas::Section),
            };
            let mut modules = Vec::new();
            loop {
                let mut module = match tokens.read()? {
                    Some(JaasToken::Close) => break,
                    Some(JaasToken::Text(class)) => LoginModule::read(&class, tokens)?,
                    _ => return Err(InvalidJaas::Section),
                };
                for (option, value) in &mut module.options {
                    let expanded = expand(value.expose(), properties);
                    *value =
                        Secret::new(expanded.ok_or_else(|| InvalidJaas::UnknownProperty(option.clone()))?);
                }
                modules.push(module);
            }
            if sections.insert(name.clone(), modules).is_some() {
                return Err(InvalidJaas::DuplicateSection(name));
            }
        }
        Ok(Self(sections))
    }

    /// The modules of a section, such as `KafkaClient`.
    pub fn section(&self, name: &str) -> Option<&[LoginModule]> {
        self.0.get(name).map(Vec::as_slice)
    }

    /// Returns the login modules for a listener. They come from the section `<listener>.KafkaServer`, with the
    /// listener's name in lower case, or else from `KafkaServer`.
    pub fn server_section(&self, listener: &str) -> Option<&[LoginModule]> {
        self.section(&format!("{}.KafkaServer", listener.to_ascii_lowercase()))
            .or_else(|| self.section("KafkaServer"))
    }
}

/// The module of a section that serves a SASL mechanism. If its class appears several times, the first value of each
/// option counts, as in Kafka.
pub fn module_for(section: &[LoginModule], mechanism: &str) -> Option<LoginModule> {
    let class = match mechanism.to_ascii_uppercase().as_str() {
        "PLAIN" => "PlainLoginModule",
        "SCRAM-SHA-256" | "SCRAM-SHA-512" => "ScramLoginModule",
        "OAUTHBEARER" => "OAuthBearerLoginModule",
        "GSSAPI" => "Krb5LoginModule",
        _ => return None,
    };
    let modules = section
        .iter()
        .rev()
        .filter(|module| module.class == class)
        .cloned();
    modules.reduce(|mut merged, earlier| {
        merged.options.extend(earlier.options);
        merged
    })
}

/// Replaces each `${name}` in a value with that system property. Returns `None` if a property is not set.
fn expand(value: &str, properties: &BTreeMap<String, String>) -> Option<String> {
    let (mut expanded, mut rest) = (String::new(), value);
    while let Some((before, after)) = rest.split_once("${")
        && let Some((name, after)) = after.split_once('}')
    {
        expanded.push_str(before);
        expanded.push_str(if name == "/" { name } else { properties.get(name)? });
        rest = after;
    }
    Some(expanded + rest)
}

/// The `-Dname=value` options of a JVM command line. Quotes group words, and a later option overrides an earlier one.
pub fn system_properties(options: &str) -> BTreeMap<String, String> {
    let is_quote = |character| matches!(character, '"' | '\'');
    let mut open = None;
    let words = options.split(|character: char| {
        if is_quote(character) && open.is_none_or(|quote| quote == character) {
            open = open.xor(Some(character));
        }
        character.is_whitespace() && open.is_none()
    });
    let mut properties = BTreeMap::new();
    for word in words {
        let word = word.trim_matches(is_quote);
        if word.contains(char::is_whitespace) && word.contains(" -D") {
            // Compose's list syntax keeps the quotes in `- KAFKA_OPTS="-Da=b -Dc=d"`.
            properties.extend(system_properties(&word.replace(is_quote, "")));
        } else if let Some((name, value)) = word.strip_prefix("-D").and_then(|rest| rest.split_once('=')) {
            properties.insert(name.to_owned(), value.trim_matches(is_quote).to_owned());
        }
    }
    properties
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "\u{feff}/* Users of
           every listener. */
        KafkaServer{
          org.apache.kafka.common.security.plain.PlainLoginModule required// no space
            username=\"admin\" password=\"http://a/*b*/\"
            // user_gone=\"x\"
            user_admin=\"${admin.secret}\" /* user_old=\"y\" */;
          org.apache.kafka.common.security.plain.PlainLoginModule optional user_admin=late user_bob=b;
          org.apache.kafka.common.security.scram.ScramLoginModule required;
        };
        # Only for one listener.
        sasl_ssl.KafkaServer { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true; }";

    #[test]
    fn sections_are_read_without_their_comments() {
        let file = JaasFile::parse(FILE, &system_properties("-Xmx1g -Dadmin.secret=s")).unwrap();
        let general = file.server_section("OTHER").unwrap();
        let plain = module_for(general, "PLAIN").unwrap();
        assert_eq!(plain.option("password").unwrap().expose(), "http://a/*b*/");
        let users =
            [("admin", "s"), ("bob", "b")].map(|(name, password)| (name.to_owned(), Secret::new(password)));
        assert_eq!(plain.users(), users.into());
        assert!(module_for(general, "scram-sha-512").is_some());
        let own = file.server_section("SASL_SSL").unwrap();
        assert_eq!(
            module_for(own, "PLAIN"),
            None,
            "a listener's section replaces the general one"
        );
        assert_eq!(
            module_for(own, "GSSAPI")
                .unwrap()
                .option("useKeyTab")
                .unwrap()
                .expose(),
            "true"
        );
    }

    #[test]
    fn an_error_has_the_line_and_no_secret() {
        for (text, line, problem) in [
            ("A {\nM required a=\"SECRET\"\n};", 3, InvalidJaas::End),
            ("A {\nM required a=\"SECRET\";", 2, InvalidJaas::Section),
            ("M required a=\"SECRET\";", 1, InvalidJaas::Section),
            ("A {};\nA {};", 2, InvalidJaas::DuplicateSection("A".to_owned())),
            (
                "A { M required a=\"${SECRET}\"; };",
                1,
                InvalidJaas::UnknownProperty("a".to_owned()),
            ),
            ("\n/* SECRET", 2, InvalidJaas::OpenComment),
        ] {
            assert_eq!(
                JaasFile::parse(text, &BTreeMap::new()),
                Err(InvalidJaasFile { line, problem }),
                "{text}"
            );
        }
    }

    #[test]
    fn jvm_options_are_split_with_quoting() {
        for (options, expected) in [
            ("-Dp=/old\n -Xmx1g -Dp=/a", "/a"),
            ("-Dp=\"/a b\" -Dq=1", "/a b"),
            ("'-Dp=/a'", "/a"),
            ("\"-Dq=1 -Dp=/a\"", "/a"),
        ] {
            assert_eq!(system_properties(options)["p"], expected, "{options}");
        }
    }
}
