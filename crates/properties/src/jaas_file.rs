//! Finds and reads the JAAS file of a node or a client.

use std::{collections::BTreeMap, fmt, path::PathBuf};

use anyhow::Context;
use security::jaas::{JAAS_FILE_PROPERTY, JaasFile, system_properties};

/// The configuration key that gives the JAAS file's path, as an alternative to a JVM option.
pub const JAAS_FILE_KEY: &str = "ottla.sasl.jaas.file";

/// The environment variables that Kafka's start scripts pass to the JVM as options. A later one overrides an earlier
/// one.
const JVM_OPTION_VARIABLES: [&str; 7] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
];

/// Concatenates the JVM options from the environment variables that Kafka's start scripts use, such as `KAFKA_OPTS`.
pub fn jvm_options(variable: impl Fn(&str) -> Option<String>) -> String {
    JVM_OPTION_VARIABLES
        .map(|name| variable(name).unwrap_or_default())
        .join(" ")
}

/// A JAAS file's path, and the system properties that its values may refer to.
pub struct JaasSource {
    path: PathBuf,
    properties: BTreeMap<String, String>,
}

impl JaasSource {
    /// The file that [`JAAS_FILE_KEY`] names, or else the one in `jvm_options`.
    pub fn find(configured: Option<&str>, jvm_options: &str) -> Option<Self> {
        let properties = system_properties(jvm_options);
        let name = configured.or_else(|| properties.get(JAAS_FILE_PROPERTY).map(String::as_str))?;
        // For Java, a second equals sign means "only this file", and the name may be a URL.
        let name = name.trim().trim_start_matches('=');
        let path = name
            .strip_prefix("file://")
            .or_else(|| name.strip_prefix("file:"))
            .unwrap_or(name);
        let path = (!path.is_empty()).then(|| PathBuf::from(path))?;
        Some(Self { path, properties })
    }

    /// Reads and parses the file.
    pub fn read(&self) -> anyhow::Result<JaasFile> {
        let bytes = std::fs::read(&self.path).with_context(|| {
            format!("cannot read {self}, which -D{JAAS_FILE_PROPERTY} or {JAAS_FILE_KEY} names")
        })?;
        JaasFile::parse(&String::from_utf8_lossy(&bytes), &self.properties).with_context(|| self.to_string())
    }
}

impl fmt::Display for JaasSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the JAAS file {}", self.path.display())
    }
}

/// Omits the values of system properties, because they can be passwords.
impl fmt::Debug for JaasSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JaasSource")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}
