//! What `ottla dev` prints when its cluster is ready.

use std::{
    io::{self, IsTerminal, Write},
    path::Path,
};

use cli::printable::eprint_line;
use serde::Serialize;

/// The addresses of a running cluster. The field names are the keys of `--json`.
#[derive(Debug, Serialize)]
pub(super) struct Addresses {
    bootstrap_servers: String,
    console: String,
    schema_registry: String,
    /// The client address of each broker, beginning with broker 1.
    brokers: Vec<String>,
    data: String,
}

impl Addresses {
    /// `brokers` must not be empty.
    pub(super) fn new(brokers: Vec<String>, data: &Path) -> Self {
        Self {
            bootstrap_servers: brokers.join(","),
            console: format!("http://{}/", brokers[0]),
            schema_registry: format!("http://{}", brokers[0]),
            brokers,
            data: data.display().to_string(),
        }
    }

    pub(super) fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    pub(super) fn print_json(&self) -> io::Result<()> {
        writeln!(io::stdout(), "{}", serde_json::to_string(self)?)
    }

    pub(super) fn print_banner(&self, has_demo: bool) {
        if !io::stderr().is_terminal() {
            // Scripts wait for this line, so its form must not change.
            eprint_line!(
                "ottla dev: data in {}, bootstrap.servers={}",
                self.data,
                self.bootstrap_servers.replace("127.0.0.1:", "localhost:")
            );
        }
        let servers = match self.brokers[0].as_str() {
            "127.0.0.1:9092" => String::new(),
            first => format!(" -b {first}"),
        };
        let next = if has_demo {
            "ottla consume orders --decode"
        } else {
            "echo hello | ottla produce greetings"
        };
        for line in [
            format!(
                "Ottla {} is ready. Press Ctrl-C to stop it.",
                env!("CARGO_PKG_VERSION")
            ),
            String::new(),
            format!("  Kafka            {}", self.bootstrap_servers),
            format!("  Console          {}", self.console),
            format!("  Schema registry  {}", self.schema_registry),
            format!("  Iceberg catalog  http://{}/iceberg", self.brokers[0]),
            format!("  Data             {}", self.data),
            String::new(),
            format!("Try this in another terminal: {next}{servers}"),
        ] {
            eprint_line!("{line}");
        }
    }
}
