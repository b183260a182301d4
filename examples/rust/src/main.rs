//! Produces a record, and consumes it in a group.

use std::{env, error::Error, time::Duration};

use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let servers = env::var("OTTLA_BOOTSTRAP_SERVER").unwrap_or_else(|_| "localhost:9092".to_owned());
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", servers);

    let producer: FutureProducer = config.create()?;
    let greeting = FutureRecord::<(), _>::to("rust-greetings").payload("hello from Rust");
    let sent = producer.send(greeting, Duration::ZERO).await;
    sent.map_err(|(error, _)| error)?;

    config.set("group.id", "rust-example");
    config.set("auto.offset.reset", "earliest");
    let consumer: StreamConsumer = config.create()?;
    consumer.subscribe(&["rust-greetings"])?;
    let record = consumer.recv().await?;
    let value = record.payload().unwrap_or_default();
    println!("{}", String::from_utf8_lossy(value));
    Ok(())
}
