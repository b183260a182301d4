//! A faulty object store: a proxy on loopback in front of the S3 server of `scripts/with-s3.sh`.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context;
use uuid::Uuid;

use crate::random::Random;

const PORT_VARIABLE: &str = "OTTLA_TEST_S3_PORT";
const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
const STALL_POLL: Duration = Duration::from_millis(20);

/// What the store does for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behaviour {
    Works,
    /// It rejects requests with status 503.
    Fails,
    /// It holds requests back, and executes them later even if their sender is gone.
    Stalls,
    /// It executes requests, and closes the connection instead of responding.
    LosesResponses,
}

/// A sequence of behaviours that the seed determines.
#[derive(Debug)]
struct StoreSchedule {
    random: Random,
    current: Behaviour,
    /// When the current behaviour ends, or `None` while no faults are injected.
    until: Option<Instant>,
    /// The number of requests and responses that a fault has hit.
    hits: usize,
}

impl StoreSchedule {
    fn behaviour(&mut self) -> Behaviour {
        use Behaviour::{Fails, LosesResponses, Stalls, Works};
        while let Some(until) = self.until.filter(|&until| until <= Instant::now()) {
            let (next, longest_ms) = match self.current {
                Works => {
                    [(Fails, 3000), (Stalls, 10_000), (LosesResponses, 2000)][self.random.below(3) as usize]
                }
                _ => (Works, 8000),
            };
            self.current = next;
            self.until = Some(until + Duration::from_millis(self.random.between(200, longest_ms)));
        }
        self.current
    }
}

/// The proxy. Its threads run until the program exits.
#[derive(Clone, Debug)]
pub(crate) struct FaultyStore {
    port: u16,
    schedule: Arc<Mutex<StoreSchedule>>,
}

impl FaultyStore {
    /// Starts the proxy, which works until [`Self::begin_faults`].
    pub(crate) fn start(seed: u64) -> anyhow::Result<Self> {
        let server = std::env::var(PORT_VARIABLE)
            .ok()
            .and_then(|port| port.parse::<u16>().ok());
        let server = server
            .with_context(|| format!("{PORT_VARIABLE} is not set: run this through scripts/with-s3.sh"))?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let schedule = StoreSchedule {
            random: Random::new(seed),
            current: Behaviour::Works,
            until: None,
            hits: 0,
        };
        let store = Self {
            port: listener.local_addr()?.port(),
            schedule: Arc::new(Mutex::new(schedule)),
        };
        let proxy = store.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // The broker sees a failure as a closed connection.
                let _ = proxy.connect(client, server);
            }
        });
        Ok(store)
    }

    /// The settings with which brokers use this store, and upload and delete within seconds.
    pub(crate) fn broker_settings(&self) -> [(&'static str, String); 8] {
        [
            ("ottla.tier.url", format!("s3://ottla/chaos/{}", Uuid::new_v4())),
            ("ottla.tier.endpoint", format!("http://127.0.0.1:{}", self.port)),
            ("ottla.tier.access.key.id", "test".to_owned()),
            ("ottla.tier.secret.access.key", "testsecret".to_owned()),
            ("ottla.tier.upload.interval.ms", "500".to_owned()),
            ("ottla.tier.delete.delay.ms", "500".to_owned()),
            ("remote.log.manager.task.interval.ms", "500".to_owned()),
            ("log.retention.check.interval.ms", "500".to_owned()),
        ]
    }

    /// The settings of a topic whose records leave the brokers as soon as they are uploaded.
    pub(crate) fn topic_settings() -> [(&'static str, String); 2] {
        [
            ("remote.storage.enable", "true".to_owned()),
            ("local.retention.ms", "1".to_owned()),
        ]
    }

    pub(crate) fn begin_faults(&self) {
        self.schedule().until = Some(Instant::now());
    }

    /// Ends the faults, and returns how many requests and responses they hit.
    pub(crate) fn end_faults(&self) -> usize {
        let mut schedule = self.schedule();
        (schedule.current, schedule.until) = (Behaviour::Works, None);
        schedule.hits
    }

    fn schedule(&self) -> MutexGuard<'_, StoreSchedule> {
        self.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn hits(&self, fault: Behaviour) -> bool {
        let mut schedule = self.schedule();
        let hits = schedule.behaviour() == fault;
        schedule.hits += usize::from(hits);
        hits
    }

    fn connect(&self, client: TcpStream, port: u16) -> std::io::Result<()> {
        let server = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (requests, responses) = (self.clone(), self.clone());
        let (from_client, to_server) = (client.try_clone()?, server.try_clone()?);
        thread::spawn(move || {
            forward(&from_client, &to_server, || {
                if requests.hits(Behaviour::Stalls) {
                    while requests.schedule().behaviour() == Behaviour::Stalls {
                        thread::sleep(STALL_POLL);
                    }
                }
                let fails = requests.hits(Behaviour::Fails);
                if fails {
                    let _ = (&from_client).write_all(UNAVAILABLE);
                }
                !fails
            });
        });
        thread::spawn(move || forward(&server, &client, || !responses.hits(Behaviour::LosesResponses)));
        Ok(())
    }
}

/// Copies bytes until a side closes or `passes` rejects some, and then closes the connection to the receiver.
fn forward(mut from: &TcpStream, mut to: &TcpStream, passes: impl Fn() -> bool) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if !passes() || to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Write);
}
