//! The kinds of traffic between nodes, and their HTTP/2 settings.

use std::time::Duration;

use tonic::transport::Endpoint;

/// How long a peer may take to respond to a message that needs no disk, on an open connection.
pub const ROUND_TRIP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a connection may receive nothing before it is pinged. A machine that vanishes closes no connection.
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// What a connection carries. Each kind has its own connection to a peer, so that a transfer delays no heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    /// A controller's probes, votes and heartbeats.
    Control,
    /// Entries and snapshots of the metadata log, between controllers.
    MetadataLog,
    /// A broker's session with a controller, and its requests.
    Session,
    /// Admin requests that a broker forwards.
    Admin,
    /// Reads, transaction markers and coordinators' requests between brokers.
    Relay,
    /// Produced records that a broker forwards. They may wait for a disk, and must not use up the streams of `Relay`.
    ForwardedRecords,
    /// A follower's replication streams.
    Replication,
    /// Copies of damaged ranges.
    Repair,
}

impl Traffic {
    /// Whether a connection that has received nothing for `silence` gets no further calls. A long ping timeout lets a
    /// connection outlast a network outage, after which TCP may wait as long again before it retransmits.
    pub(crate) fn is_stalled_after(self, silence: Duration) -> bool {
        self == Self::MetadataLog && silence > PING_INTERVAL + ROUND_TRIP_TIMEOUT
    }

    pub(crate) fn configure(self, endpoint: Endpoint) -> Endpoint {
        let large_windows = |endpoint: Endpoint| {
            endpoint
                .initial_stream_window_size(8 << 20)
                .initial_connection_window_size(16 << 20)
        };
        let (endpoint, ping_timeout) = match self {
            Self::Control | Self::Session => (endpoint, ROUND_TRIP_TIMEOUT),
            Self::Admin | Self::Repair => (endpoint, Duration::from_secs(3)),
            Self::Relay | Self::ForwardedRecords => (large_windows(endpoint), Duration::from_secs(3)),
            // A ping waits behind the entries. The heartbeats on `Control` detect a silent peer sooner.
            Self::MetadataLog => (large_windows(endpoint), Duration::from_secs(60)),
            // The response to a ping waits behind megabytes of batches. The streams watch the last read instead.
            Self::Replication => return large_windows(endpoint).max_frame_size(2 << 20),
        };
        endpoint
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(ping_timeout)
            .keep_alive_while_idle(!matches!(
                self,
                Self::Relay | Self::ForwardedRecords | Self::Repair
            ))
    }
}
