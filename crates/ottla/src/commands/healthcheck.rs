//! `ottla healthcheck`: asks a node whether it is ready, for scripts and containers.

use std::{
    io::{Read, Write},
    net::{TcpStream, ToSocketAddrs},
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use anyhow::Context;

use cli::printable::print_line;

/// The retry interval of `--wait`.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Asks a node whether it is ready. Exit code 0: it is; 1: it is not, or cannot be reached.
#[derive(Debug, clap::Args)]
pub(crate) struct Healthcheck {
    /// A broker's client port, or a controller's internal port. It takes precedence over --bootstrap-server.
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// Client ports as host:port,host:port. The first one is checked, because each node answers only for itself.
    #[arg(long, env = "OTTLA_BOOTSTRAP_SERVER", default_value = "localhost:9092")]
    bootstrap_server: String,
    /// Check liveness instead of readiness.
    #[arg(long)]
    live: bool,
    /// The response timeout in milliseconds.
    #[arg(long, default_value_t = 2000, value_name = "MS")]
    timeout: u64,
    /// Retry for up to this many milliseconds until the check succeeds.
    #[arg(long, default_value_t = 0, value_name = "MS")]
    wait: u64,
}

impl Healthcheck {
    fn address(&self) -> &str {
        let mut addresses = self.bootstrap_server.split(',').map(str::trim);
        let first = addresses.find(|address| !address.is_empty());
        self.address.as_deref().or(first).unwrap_or_default()
    }

    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let timeout = Duration::from_millis(self.timeout.max(1));
        let path = if self.live { "/livez" } else { "/readyz" };
        let (began, wait) = (Instant::now(), Duration::from_millis(self.wait));
        let mut answer = ask(self.address(), path, timeout);
        while !answer.as_deref().is_ok_and(is_yes) && began.elapsed() < wait {
            thread::sleep(RETRY_INTERVAL);
            answer = ask(self.address(), path, timeout);
        }
        let answer = answer.with_context(|| format!("no response from {}", self.address()))?;
        let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body.trim());
        print_line!("{body}");
        Ok(if is_yes(&answer) {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}

fn is_yes(answer: &str) -> bool {
    answer.split_whitespace().nth(1) == Some("200")
}

/// Sends one HTTP/1.0 request and reads the response until the connection closes.
fn ask(address: &str, path: &str, timeout: Duration) -> anyhow::Result<String> {
    let mut last = None;
    for resolved in address
        .to_socket_addrs()
        .with_context(|| format!("{address:?} is not host:port"))?
    {
        match TcpStream::connect_timeout(&resolved, timeout) {
            Ok(mut stream) => {
                stream.set_read_timeout(Some(timeout))?;
                stream.set_write_timeout(Some(timeout))?;
                write!(
                    stream,
                    "GET {path} HTTP/1.0\r\nHost: {address}\r\nConnection: close\r\n\r\n"
                )?;
                let mut answer = Vec::new();
                stream.take(64 * 1024).read_to_end(&mut answer)?;
                return Ok(String::from_utf8_lossy(&answer).into_owned());
            }
            Err(error) => last = Some(error),
        }
    }
    Err(last.map_or_else(|| anyhow::anyhow!("{address} resolves to no address"), Into::into))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        healthcheck: Healthcheck,
    }

    #[test]
    fn the_node_that_the_user_named_is_checked() {
        let address = |line: &str| {
            Command::parse_from(line.split(' '))
                .healthcheck
                .address()
                .to_owned()
        };
        assert_eq!(address("healthcheck --bootstrap-server a:1,b:2"), "a:1");
        assert_eq!(address("healthcheck --bootstrap-server a:1 --address c:3"), "c:3");
    }
}
