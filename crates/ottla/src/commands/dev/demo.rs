//! `ottla dev --demo`: topics with live records and a consumer group, made with this binary's own client commands.

use std::{
    io::Write,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context, ensure};
use protocol::wall_ms;
use serde_json::json;

use super::child;

const ORDER_SCHEMA: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "customer", "type": "string"},
    {"name": "item", "type": "string"},
    {"name": "quantity", "type": "int"}]}"#;
const ITEMS: [&str; 5] = ["lamp", "desk", "chair", "notebook", "pen"];
const PAGES: [&str; 4] = ["/", "/search", "/cart", "/checkout"];
const CUSTOMERS: usize = 17;
const INTERVAL: Duration = Duration::from_millis(200);
/// One page view in this many leads to an order.
const VIEWS_PER_ORDER: usize = 3;

/// Creates the topics unless they exist, and starts the clients. They run until the calling thread ends.
pub(super) fn start(servers: &str) -> anyhow::Result<()> {
    let ottla = |arguments: &str| child::command(arguments.split(' ').chain(["--bootstrap-server", servers]));
    for topic in ["page-views", "orders"] {
        let create = format!(
            "topics create {topic} --partitions 3 --config retention.ms=3600000 --config segment.ms=600000"
        );
        run(ottla(&create)?, "")?;
    }
    run(ottla("schemas register orders-value -")?, ORDER_SCHEMA)?;
    let input = |arguments| -> anyhow::Result<_> {
        let producer = spawn(ottla(arguments)?.stdin(Stdio::piped()))?;
        producer.stdin.context("the producer has no input")
    };
    let mut views = input("produce page-views --key-separator :")?;
    let mut orders = input("produce orders --key-separator : --value-schema latest")?;
    // As a static member, it replaces the killed consumer of an earlier run without waiting for that session to expire.
    spawn(&mut ottla(
        "consume orders --group billing --from-beginning -X group.instance.id=billing-1",
    )?)?;
    thread::spawn(move || -> std::io::Result<()> {
        for number in 0.. {
            let customer = format!("customer-{}", number * 7 % CUSTOMERS + 1);
            let view = json!({ "customer": customer, "page": PAGES[number % PAGES.len()], "load_ms": 40 + number * 37 % 300 });
            writeln!(views, "{customer}:{view}")?;
            if number % VIEWS_PER_ORDER == 0 {
                let order = json!({ "id": wall_ms(), "customer": customer, "item": ITEMS[number % ITEMS.len()], "quantity": number % 4 + 1 });
                writeln!(orders, "{customer}:{order}")?;
            }
            thread::sleep(INTERVAL);
        }
        Ok(())
    });
    Ok(())
}

/// Starts a client, whose complaints about a stopped broker would only hide the banner.
fn spawn(command: &mut Command) -> anyhow::Result<Child> {
    command
        .stderr(Stdio::null())
        .spawn()
        .context("cannot start a client of the demo")
}

fn run(mut command: Command, input: &str) -> anyhow::Result<()> {
    let mut process = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    process
        .stdin
        .take()
        .context("the command has no input")?
        .write_all(input.as_bytes())?;
    let output = process.wait_with_output()?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(
        output.status.success() || printed.contains("TOPIC_ALREADY_EXISTS"),
        "cannot set up the demo: {}",
        printed.trim()
    );
    Ok(())
}
