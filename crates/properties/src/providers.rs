//! Kafka's config providers (KIP-297, KIP-421, KIP-993): `${provider:path:key}` in a value stands for a secret from a file, a
//! directory or the environment.
//!
//! Only files, variables and arguments that a process is started with are resolved. Values that are set at runtime never come here,
//! so they cannot be used to read files. A provider's result is not searched for further placeholders.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};
use java_properties::PropertiesIter;
use regex::Regex;

const LIST_KEY: &str = "config.providers";
/// The prefix of the configuration keys that set up a config provider.
pub const PREFIX: &str = "config.providers.";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// The largest file that a provider reads.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// A function that looks up an environment variable by name.
type EnvironmentLookup<'a> = &'a dyn Fn(&str) -> Option<String>;

enum ConfigProvider {
    /// `${name:path:key}` is a key of a properties file.
    File(AllowedPaths),
    /// `${name:path:key}` is the content of a file in a directory.
    Directory(AllowedPaths),
    /// `${name:key}` is an environment variable, whose whole name must match the pattern.
    Environment(Option<Regex>),
    /// A third-party Java class. It is an error only if a placeholder uses it.
    Unsupported(String),
}

/// `allowed.paths`, with symbolic links resolved; `None` allows every path.
struct AllowedPaths(Option<Vec<PathBuf>>);

/// Replaces every placeholder in `values`, and removes the providers' own settings. Returns the keys that had a placeholder.
pub fn resolve_placeholders(values: &mut BTreeMap<String, String>) -> anyhow::Result<BTreeSet<String>> {
    resolve_with(values, &|name| std::env::var(name).ok())
}

/// The keys whose whole value is one placeholder of a `DirectoryConfigProvider`, each with the file that it names. Only
/// [`resolve_placeholders`] checks that the file is allowed.
pub fn whole_files(values: &BTreeMap<String, String>) -> impl Iterator<Item = (&String, String)> {
    values.iter().filter_map(|(key, value)| {
        let inside = value.trim().strip_prefix("${")?.strip_suffix('}')?;
        let (provider, reference) = inside.split_once(':')?;
        let (directory, name) = reference.split_once(':')?;
        let class = values.get(&format!("{PREFIX}{provider}.class"))?;
        let is_file = class.trim().strip_prefix(PACKAGE) == Some("DirectoryConfigProvider");
        (is_file && !inside.contains('}')).then(|| (key, format!("{directory}/{name}")))
    })
}

fn resolve_with(
    values: &mut BTreeMap<String, String>,
    environment: EnvironmentLookup<'_>,
) -> anyhow::Result<BTreeSet<String>> {
    let settings: BTreeMap<String, String>;
    (settings, *values) = std::mem::take(values)
        .into_iter()
        .partition(|(key, _)| key.starts_with(PREFIX));
    let names = values
        .get(LIST_KEY)
        .map_or("", String::as_str)
        .split(',')
        .map(str::trim);
    let providers = names
        .filter(|name| !name.is_empty())
        .map(|name| Ok((name.to_owned(), ConfigProvider::new(name, &settings)?)))
        .collect::<anyhow::Result<BTreeMap<_, _>>>()?;
    // An allow-list under a misspelt name would leave the real provider unrestricted. Settings of a provider that has a
    // class and is merely not listed are harmless.
    for key in settings.keys() {
        if let Some((name, _)) = key[PREFIX.len()..].split_once(".param.") {
            ensure!(
                settings.contains_key(&format!("{PREFIX}{name}.class")),
                "{key} configures no provider, because the config provider that it refers to is undefined: \
                 {PREFIX}{name}.class is not set. Check the provider's name"
            );
        }
    }
    let mut resolved = BTreeSet::new();
    for (key, value) in values {
        let unclosed = value.rsplit('}').next().unwrap_or_default();
        if let Some(name) = providers
            .keys()
            .find(|name| unclosed.contains(&format!("${{{name}:")))
        {
            bail!("a placeholder of provider {name:?} in {key} has no closing brace; add it");
        }
        let replaced = substitute(value, |name, path, variable| {
            let provider = providers.get(name).with_context(|| {
                format!(
                    "there is no config provider {name:?}: add it to {LIST_KEY}, and set {PREFIX}{name}.class"
                )
            })?;
            provider
                .get(path, variable, environment)
                .with_context(|| format!("config provider {name:?}"))
        });
        if let Some(replaced) = replaced.with_context(|| format!("cannot resolve a placeholder in {key}"))? {
            *value = replaced;
            resolved.insert(key.clone());
        }
    }
    Ok(resolved)
}

/// Replaces each `${provider:[path:]key}`; `None` if there is none. `${name}` without a colon is no placeholder.
fn substitute(
    text: &str,
    lookup: impl Fn(&str, &str, &str) -> anyhow::Result<String>,
) -> anyhow::Result<Option<String>> {
    let (mut result, mut rest, mut found) = (String::new(), text, false);
    while let Some((before, after)) = rest.split_once("${")
        && let Some((inside, after)) = after.split_once('}')
    {
        result.push_str(before);
        match inside.split_once(':') {
            Some((provider, reference)) => {
                let (path, key) = reference.split_once(':').unwrap_or(("", reference));
                result.push_str(&lookup(provider, path, key)?);
                found = true;
            }
            None => result.extend(["${", inside, "}"]),
        }
        rest = after;
    }
    Ok(found.then(|| result + rest))
}

impl ConfigProvider {
    fn new(name: &str, settings: &BTreeMap<String, String>) -> anyhow::Result<Self> {
        let own = format!("{PREFIX}{name}.");
        let class = settings.get(&format!("{own}class"));
        let class = class
            .with_context(|| format!("{LIST_KEY} lists the provider {name:?}, but {own}class is not set"))?
            .trim();
        // A misspelt allow-list would allow everything, so no other parameter is accepted.
        let parameter = |known: &str| {
            let key = format!("{own}param.{known}");
            let is_unknown = |other: &&String| {
                other.starts_with(&own) && **other != key && **other != format!("{own}class")
            };
            match settings.keys().find(is_unknown) {
                Some(unknown) => {
                    bail!("unknown configuration key {unknown:?}; this config provider has only {key}")
                }
                None => Ok(settings
                    .get(&key)
                    .map(|value| value.trim())
                    .filter(|value| !value.is_empty())),
            }
        };
        let paths = || {
            AllowedPaths::new(parameter("allowed.paths")?)
                .with_context(|| format!("{own}param.allowed.paths"))
        };
        Ok(match class.strip_prefix(PACKAGE) {
            Some("FileConfigProvider") => Self::File(paths()?),
            Some("DirectoryConfigProvider") => Self::Directory(paths()?),
            Some("EnvVarConfigProvider") => {
                let pattern =
                    parameter("allowlist.pattern")?.map(|pattern| Regex::new(&format!("^(?:{pattern})$")));
                Self::Environment(
                    pattern
                        .transpose()
                        .with_context(|| format!("{own}param.allowlist.pattern"))?,
                )
            }
            _ => Self::Unsupported(class.to_owned()),
        })
    }

    fn get(&self, path: &str, key: &str, environment: EnvironmentLookup<'_>) -> anyhow::Result<String> {
        match self {
            Self::File(_) | Self::Directory(_) if path.is_empty() => {
                bail!("the config provider placeholder has no path; write ${{provider:path:key}}")
            }
            Self::File(allowed) => {
                // Kafka reads these files as UTF-8, unlike other properties files.
                let text = allowed.read(Path::new(path))?;
                let text = text.trim_start_matches('\u{feff}').as_bytes();
                let mut properties = BTreeMap::new();
                PropertiesIter::new_with_encoding(text, encoding_rs::UTF_8)
                    .read_into(|key, value| drop(properties.insert(key, value)))
                    // The parser's message could quote a secret.
                    .map_err(|_| anyhow!("{path:?} is not a properties file"))?;
                properties
                    .remove(key)
                    .with_context(|| format!("{path:?} has no key {key:?}"))
            }
            Self::Directory(allowed) => {
                ensure!(
                    Path::new(key).file_name().is_some_and(|name| name == key),
                    "{key:?} is not a file name"
                );
                allowed.read(&Path::new(path).join(key))
            }
            Self::Environment(pattern) => {
                ensure!(
                    path.is_empty(),
                    "a placeholder for an environment variable has no path part; write ${{provider:NAME}}"
                );
                ensure!(
                    pattern.as_ref().is_none_or(|pattern| pattern.is_match(key)),
                    "the variable {key:?} does not match the provider's allowlist.pattern"
                );
                environment(key).with_context(|| format!("the environment variable {key:?} is not set"))
            }
            Self::Unsupported(class) => bail!(
                "{class:?} is a Java plugin, which Ottla cannot load. Use FileConfigProvider, DirectoryConfigProvider or \
                 EnvVarConfigProvider of {}",
                PACKAGE.trim_end_matches('.')
            ),
        }
    }
}

impl AllowedPaths {
    fn new(list: Option<&str>) -> anyhow::Result<Self> {
        let resolve = |path: &str| {
            let path = Path::new(path.trim());
            ensure!(path.is_absolute(), "{} is not an absolute path", path.display());
            path.canonicalize()
                .with_context(|| format!("cannot access {}", path.display()))
        };
        Ok(Self(
            list.map(|list| list.split(',').map(resolve).collect())
                .transpose()?,
        ))
    }

    fn read(&self, path: &Path) -> anyhow::Result<String> {
        let unreadable = || format!("cannot read {}", path.display());
        // Neither `..` nor a symbolic link may lead out of the allowed paths.
        let real = path.canonicalize().with_context(unreadable)?;
        let is_allowed = self
            .0
            .as_ref()
            .is_none_or(|allowed| allowed.iter().any(|root| real.starts_with(root)));
        ensure!(
            is_allowed,
            "{} is outside the provider's allowed.paths",
            real.display()
        );
        ensure!(real.is_file(), "{} is not a regular file", path.display());
        let mut text = String::new();
        let file = File::open(&real).with_context(unreadable)?;
        file.take(MAX_FILE_BYTES + 1)
            .read_to_string(&mut text)
            .with_context(unreadable)?;
        ensure!(
            text.len() as u64 <= MAX_FILE_BYTES,
            "{} is larger than {MAX_FILE_BYTES} bytes",
            path.display()
        );
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Resolves one value with the providers `file`, `dir` and `env`, which may read `allowed` and variables named `APP_…`.
    fn resolve(allowed: &Path, value: &str, more: &[(&str, &str)]) -> Result<String, String> {
        let mut values = BTreeMap::from([
            (LIST_KEY.to_owned(), "file, dir,env".to_owned()),
            ("key".to_owned(), value.to_owned()),
        ]);
        for (name, class, parameter, setting) in [
            ("file", "File", "allowed.paths", allowed.to_str().unwrap()),
            ("dir", "Directory", "allowed.paths", allowed.to_str().unwrap()),
            ("env", "EnvVar", "allowlist.pattern", "APP_.*"),
        ] {
            values.insert(
                format!("{PREFIX}{name}.class"),
                format!("{PACKAGE}{class}ConfigProvider"),
            );
            values.insert(format!("{PREFIX}{name}.param.{parameter}"), setting.to_owned());
        }
        values.extend(
            more.iter()
                .map(|(key, value)| (format!("{PREFIX}{key}"), (*value).to_owned())),
        );
        let environment = |name: &str| {
            name.ends_with("PASSWORD")
                .then(|| "${env:APP_PASSWORD}!".to_owned())
        };
        resolve_with(&mut values, &environment).map_err(|error| format!("{error:#}"))?;
        assert_eq!(values.len(), 2, "the providers' settings are consumed");
        Ok(values.remove("key").unwrap())
    }

    #[test]
    fn placeholders_are_replaced_once() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(
            dir.path().join("a.properties"),
            "\u{feff}admin = gr\u{fc}n\u{1f511}\r\nother=2\r\n",
        )
        .unwrap();
        std::fs::write(dir.path().join("token"), "whole\n").unwrap();
        let at = dir.path().display();
        let value = format!(
            "a=${{file:{at}/a.properties:admin}} b=${{dir:{at}:token}} c=${{env:APP_PASSWORD}} ${{group}} ${{"
        );
        let expected = "a=gr\u{fc}n\u{1f511} b=whole\n c=${env:APP_PASSWORD}! ${group} ${";
        assert_eq!(resolve(dir.path(), &value, &[]).as_deref(), Ok(expected));
    }

    #[test]
    fn an_allow_list_under_a_misspelt_name_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let error = resolve(dir.path(), "x", &[("File.param.allowed.paths", "/etc")]).unwrap_err();
        assert!(error.contains("configures no provider"), "{error}");
    }

    #[test]
    fn unresolvable_or_disallowed_placeholders_are_errors() {
        let dir = tempfile::tempdir().unwrap();
        let allowed = dir.path().join("allowed");
        std::fs::create_dir(&allowed).unwrap();
        std::fs::write(dir.path().join("outside"), "k=secret").unwrap();
        std::fs::write(allowed.join("inside"), "k=secret").unwrap();
        std::os::unix::fs::symlink(dir.path().join("outside"), allowed.join("link")).unwrap();
        for (placeholder, reason) in [
            ("${vault:x:y}", "no config provider \"vault\""),
            ("${file:DIR/missing:k}", "cannot read"),
            ("${file:DIR/inside:other}", "has no key \"other\""),
            ("${file:DIR/../outside:k}", "allowed.paths"),
            ("${file:k}", "has no path"),
            ("${file:DIR/inside:k", "no closing brace"),
            ("${dir:DIR:link}", "allowed.paths"),
            ("${dir:DIR:../outside}", "not a file name"),
            ("${env:APP_UNSET}", "is not set"),
            ("${env:NOT_APP_PASSWORD}", "allowlist.pattern"),
        ] {
            let error = resolve(
                &allowed,
                &placeholder.replace("DIR", allowed.to_str().unwrap()),
                &[],
            )
            .unwrap_err();
            assert!(
                error.contains(reason) && error.contains("in key") && !error.contains("secret"),
                "{error}"
            );
        }
        let misspelt = resolve(&allowed, "", &[("file.param.allowed.path", "/")]).unwrap_err();
        assert!(misspelt.contains("unknown configuration key"), "{misspelt}");
        let plugin = [("env.class", "com.example.Vault")];
        assert_eq!(resolve(&allowed, "plain", &plugin).as_deref(), Ok("plain"));
        assert!(
            resolve(&allowed, "${env:APP_PASSWORD}", &plugin)
                .unwrap_err()
                .contains("Java plugin")
        );
    }

    proptest! {
        #[test]
        fn no_placeholder_is_left_unresolved(text in "[${}:a]{0,16}") {
            let resolved = substitute(&text, |_, _, _| Ok("}".to_owned())).unwrap();
            let placeholder = Regex::new(r"\$\{[^}]*:[^}]*\}").unwrap();
            prop_assert_eq!(resolved.is_some(), placeholder.is_match(&text));
            prop_assert!(!placeholder.is_match(&resolved.unwrap_or_default()));
        }
    }
}
