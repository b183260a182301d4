//! The process's log levels, which admin clients change at runtime (KIP-412).
//!
//! A logger is a crate or a module path. One without a level of its own inherits that of its longest prefix, then that
//! of `kafka`, which stands for all of Ottla's crates, and then that of `root`.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use parking_lot::Mutex;
use protocol::ErrorCode;

const ROOT: &str = "root";
const OWN_CODE: &str = "kafka";
const OWN_CRATES: [&str; 17] = [
    "broker",
    "broker_api",
    "broker_kafka",
    "broker_lifecycle",
    "controller",
    "coordinator",
    "import",
    "metadata",
    "mirror",
    "ottla",
    "protocol",
    "replication",
    "security",
    "server",
    "storage",
    "tiering",
    "transport",
];
const LIBRARIES: [&str; 6] = ["h2", "hyper", "object_store", "openraft", "rustls", "tonic"];
/// The loggers that Kafka's operators know, each with its counterpart.
const ALIASES: [(&str, &str); 13] = [
    ("kafka.authorizer.logger", "ottla::audit"),
    ("kafka.cluster.Partition", "replication::partition"),
    ("kafka.cluster.Replica", "replication::state"),
    ("kafka.controller", "controller"),
    ("kafka.log.LogCleaner", "storage::manager::cleaner"),
    ("kafka.network", "server::listener"),
    ("kafka.server.ControllerServer", "controller"),
    ("kafka.server.KafkaApis", "broker_kafka"),
    ("kafka.server.ReplicaManager", "replication::manager"),
    ("org.apache.kafka.controller", "controller"),
    ("org.apache.kafka.coordinator", "coordinator"),
    ("org.apache.kafka.raft", "openraft"),
    (
        "org.apache.kafka.storage.internals.log.LogCleaner",
        "storage::manager::cleaner",
    ),
];
const LEVELS: [&str; 7] = ["OFF", "FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
/// The maximum number of loggers with a level of their own, and the maximum length of a logger's name.
const LIMIT: usize = 256;

type FilterInstaller = Box<dyn Fn(&str) + Send + Sync>;

static CURRENT: Mutex<LogLevels> = Mutex::new(LogLevels {
    levels: BTreeMap::new(),
    other_directives: Vec::new(),
});
static INSTALLER: OnceLock<FilterInstaller> = OnceLock::new();

/// Registers the process's initial filter, in the syntax of `OTTLA_LOG`, and the function that replaces it.
pub fn register(directives: &str, install: FilterInstaller) {
    if INSTALLER.set(install).is_ok() {
        *CURRENT.lock() = LogLevels::parse(directives);
    }
}

/// Every logger with its effective level.
pub(crate) fn describe() -> BTreeMap<String, &'static str> {
    let current = CURRENT.lock();
    let known = [ROOT, OWN_CODE]
        .into_iter()
        .chain(OWN_CRATES)
        .chain(LIBRARIES)
        .chain(ALIASES.into_iter().flat_map(<[&str; 2]>::from));
    let names = known.map(str::to_owned).chain(current.levels.keys().cloned());
    names
        .map(|name| {
            let level = current.level_of(resolve_alias(&name));
            (name, level)
        })
        .collect()
}

/// Applies all of the changes, or none. A logger without a level inherits one again.
pub(crate) fn alter(
    changes: &[(&str, Option<&str>)],
    validate_only: bool,
) -> Result<(), (ErrorCode, String)> {
    let mut current = CURRENT.lock();
    let mut next = current.clone();
    for &(logger, level) in changes {
        next.set(logger, level)?;
    }
    if !validate_only {
        if let Some(install) = INSTALLER.get() {
            install(&next.directives());
        }
        *current = next;
    }
    Ok(())
}

fn resolve_alias(name: &str) -> &str {
    ALIASES
        .iter()
        .find(|alias| alias.0 == name)
        .map_or(name, |alias| alias.1)
}

fn parse_level(text: &str) -> Option<&'static str> {
    LEVELS.into_iter().find(|level| level.eq_ignore_ascii_case(text))
}

/// The crate of a module path, or `None` if `name` is no path.
fn crate_of(name: &str) -> Option<&str> {
    let is_identifier =
        |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    name.split("::")
        .next()
        .filter(|_| name.len() <= LIMIT && name.split("::").all(is_identifier))
}

#[derive(Clone, Debug, Default)]
struct LogLevels {
    levels: BTreeMap<String, &'static str>,
    /// The directives of `OTTLA_LOG` that select spans or fields. They stay as they are.
    other_directives: Vec<String>,
}

impl LogLevels {
    fn parse(directives: &str) -> Self {
        let mut parsed = Self::default();
        for directive in directives.split(',').filter(|directive| !directive.is_empty()) {
            let (logger, level) = match directive.split_once('=') {
                Some(both) => both,
                None if parse_level(directive).is_some() => (ROOT, directive),
                None => (directive, "TRACE"),
            };
            if let Some(level) = crate_of(logger).and_then(|_| parse_level(level)) {
                parsed.levels.insert(logger.to_owned(), level);
            } else {
                parsed.other_directives.push(directive.to_owned());
            }
        }
        parsed
    }

    fn level_of(&self, logger: &str) -> &'static str {
        let longest_prefix = self
            .levels
            .iter()
            .rfind(|(prefix, _)| logger.starts_with(prefix.as_str()));
        let is_own = crate_of(logger).is_some_and(|name| OWN_CRATES.contains(&name));
        let inherited = self
            .levels
            .get(OWN_CODE)
            .filter(|_| is_own)
            .or_else(|| self.levels.get(ROOT));
        longest_prefix
            .map(|(_, level)| level)
            .or(inherited)
            .copied()
            .unwrap_or("OFF")
    }

    fn set(&mut self, name: &str, level: Option<&str>) -> Result<(), (ErrorCode, String)> {
        let invalid = |why| Err((ErrorCode::InvalidConfig, why));
        let logger = resolve_alias(name);
        let is_module =
            crate_of(logger).is_some_and(|name| OWN_CRATES.contains(&name) || LIBRARIES.contains(&name));
        if !(is_module || [ROOT, OWN_CODE].contains(&logger) || self.levels.contains_key(logger)) {
            return invalid(format!(
                "logger \"{name:.LIMIT$}\" does not exist; describe the node's loggers to list them"
            ));
        }
        let Some(level) = level else {
            if logger == ROOT {
                return Err((
                    ErrorCode::InvalidRequest,
                    "the root logger needs a level; set another one".to_owned(),
                ));
            }
            self.levels.remove(logger);
            return Ok(());
        };
        let Some(level) = parse_level(level) else {
            return invalid(format!(
                "\"{level:.LIMIT$}\" is not a log level; use one of {}",
                LEVELS.join(", ")
            ));
        };
        if self.levels.len() >= LIMIT && !self.levels.contains_key(logger) {
            return invalid(format!(
                "{LIMIT} loggers have a level of their own; delete some first"
            ));
        }
        self.levels.insert(logger.to_owned(), level);
        Ok(())
    }

    /// The filter in the syntax of `OTTLA_LOG`, which has no level above ERROR.
    fn directives(&self) -> String {
        let level = |logger: &str| self.level_of(logger).replace("FATAL", "OFF");
        let named = self
            .levels
            .keys()
            .map(String::as_str)
            .filter(|name| ![ROOT, OWN_CODE].contains(name));
        let mut directives = vec![level(ROOT)];
        directives.extend(
            named
                .chain(OWN_CRATES)
                .map(|logger| format!("{logger}={}", level(logger))),
        );
        directives.extend_from_slice(&self.other_directives);
        directives.join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logger_inherits_until_it_has_a_level() {
        let mut levels = LogLevels::parse("info,openraft=error,[span]=trace");
        levels.set("kafka", Some("DEBUG")).unwrap();
        levels.set("kafka.controller", Some("FATAL")).unwrap();
        let loggers = ["h2", "openraft::core", "storage::log", "controller::raft"];
        assert_eq!(
            loggers.map(|logger| levels.level_of(logger)),
            ["INFO", "ERROR", "DEBUG", "FATAL"]
        );
        let installed = LogLevels::parse(&levels.directives());
        assert_eq!(
            loggers.map(|logger| installed.level_of(logger)),
            ["INFO", "ERROR", "DEBUG", "OFF"]
        );
        assert_eq!(installed.other_directives, ["[span]=trace"]);
        levels.set("controller", None).unwrap();
        assert_eq!(levels.level_of("controller::raft"), "DEBUG");
    }

    #[test]
    fn unknown_loggers_and_levels_are_rejected() {
        let mut levels = LogLevels::parse("info");
        for (logger, level) in [
            ("storag", "INFO"),
            ("storage::a,h2", "INFO"),
            ("", "INFO"),
            ("storage", "LOUD"),
        ] {
            assert_eq!(
                levels.set(logger, Some(level)).unwrap_err().0,
                ErrorCode::InvalidConfig
            );
        }
        assert_eq!(levels.set("root", None).unwrap_err().0, ErrorCode::InvalidRequest);
        assert!((0..LIMIT).any(|n| levels.set(&format!("storage::m{n}"), Some("INFO")).is_err()));
    }
}
