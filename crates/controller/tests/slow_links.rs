//! A quorum whose round trips take longer than its heartbeat interval.

use std::net::SocketAddr;
use std::time::Duration;

use controller::RaftSettings;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::support::Quorum;

const ONE_WAY: Duration = Duration::from_millis(150);

fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    to.as_ref().set_nodelay(true).unwrap();
    let (sent, mut in_flight) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let _ = sent.send((Instant::now() + ONE_WAY, buffer[..length].to_vec()));
        }
    });
    tokio::spawn(async move {
        while let Some((arrival, bytes)) = in_flight.recv().await {
            sleep_until(arrival).await;
            let _ = to.write_all(&bytes).await;
        }
    });
}

async fn slow_proxy(target: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            if let Ok(server) = TcpStream::connect(target).await {
                let (client, server) = (client.into_split(), server.into_split());
                forward(client.0, server.1);
                forward(server.0, client.1);
            }
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quorum_starts_and_fails_over_with_round_trips_of_300_ms() {
    start_and_replace_the_leader(RaftSettings::default()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planned_stop_does_not_wait_for_a_long_fetch_timeout() {
    let settings = RaftSettings {
        fetch_timeout: Duration::from_secs(600),
        ..RaftSettings::default()
    };
    start_and_replace_the_leader(settings).await;
}

async fn start_and_replace_the_leader(settings: RaftSettings) {
    let mut quorum = Quorum::start_behind(3, settings, Duration::from_secs(3), slow_proxy).await;
    let first = quorum.active().await;
    for seat in 0..3 {
        quorum.image(seat, |image| image.lineage.is_some()).await;
    }
    quorum.stop_seat(first).await;
    assert_ne!(quorum.active().await, first);
    quorum.stop().await;
}
