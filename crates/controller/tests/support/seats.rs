//! Controllers whose disks and ports a test can replace.

use std::net::SocketAddr;
use std::path::Path;

use controller::{
    Controller, ControllerConfig, ControllerHandle, RaftSettings, StartError, StorageFormattingTrigger,
};
use metadata::configs::NodeDefaults;
use protocol::{BrokerId, DirectoryId, IncarnationId};
use storage::format::meta_properties;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::{SESSION_TIMEOUT, TIMEOUT, cluster_id, raft_settings};

/// A controller's disk and port.
pub(crate) struct Seat {
    pub(crate) id: BrokerId,
    pub(crate) dir: TempDir,
    listener: Option<TcpListener>,
    pub(crate) address: SocketAddr,
    pub(crate) raft: RaftSettings,
    pub(crate) bootstrap_servers: Vec<String>,
    pub(crate) formatting: StorageFormattingTrigger,
}

impl Seat {
    pub(crate) async fn new(id: i32) -> Self {
        let mut seat = Self {
            id: BrokerId(id),
            dir: tempfile::tempdir().unwrap(),
            listener: None,
            address: SocketAddr::from(([127, 0, 0, 1], 0)),
            raft: raft_settings(),
            bootstrap_servers: Vec::new(),
            formatting: StorageFormattingTrigger::Manual,
        };
        format(seat.dir.path(), seat.id);
        seat.move_port().await;
        seat
    }

    /// Moves the controller to another port.
    pub(crate) async fn move_port(&mut self) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.address = listener.local_addr().unwrap();
        self.listener = Some(listener);
    }

    /// Replaces the disk with a newly formatted one for the same controller, and returns the old one.
    pub(crate) fn wipe(&mut self) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        format(dir.path(), self.id);
        std::mem::replace(&mut self.dir, dir)
    }

    /// Replaces the disk with `dir`, and returns the old one.
    pub(crate) async fn swap(&mut self, dir: TempDir) -> TempDir {
        self.move_port().await;
        std::mem::replace(&mut self.dir, dir)
    }

    pub(crate) async fn start(&mut self, voters: &[(BrokerId, String)]) -> Result<Running, StartError> {
        let stop = CancellationToken::new();
        let config = ControllerConfig {
            anonymous_authorizer: None,
            node_id: self.id,
            cluster_id: Some(cluster_id()),
            incarnation: IncarnationId::random(),
            log_dir: self.dir.path().to_owned(),
            voters: voters.to_vec(),
            address: self.address.to_string(),
            bootstrap_servers: self.bootstrap_servers.clone(),
            formatting: self.formatting,
            bootstrap_blockers: Vec::new(),
            session_timeout: SESSION_TIMEOUT,
            rebalance_interval: None,
            defaults: NodeDefaults::default(),
            raft: self.raft.clone(),
            dialer: transport::Dialer::plain(),
        };
        let handle = Controller::start(config, stop.clone()).await?;
        let listener = match self.listener.take() {
            Some(listener) => listener,
            None => TcpListener::bind(self.address).await.unwrap(),
        };
        let router = Server::builder().add_routes(handle.routes());
        let stopped = stop.clone();
        let server = tokio::spawn(async move {
            let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
            let served = router.serve_with_incoming_shutdown(incoming, stopped.cancelled());
            served.await.unwrap();
        });
        Ok(Running { handle, stop, server })
    }
}

/// A running controller.
pub(crate) struct Running {
    pub(crate) handle: ControllerHandle,
    stop: CancellationToken,
    server: JoinHandle<()>,
}

impl Running {
    pub(crate) async fn stop(self) {
        self.stop.cancel();
        self.server.abort();
        let _ = self.server.await;
        self.handle.stopped().await;
    }

    /// Waits until this controller knows of an active one, and returns its id and address.
    pub(crate) async fn active(&self) -> (BrokerId, String) {
        let mut active = self.handle.active();
        let view = timeout(TIMEOUT, active.wait_for(|view| view.active.is_some()));
        let active = view.await.unwrap().unwrap().active.clone().unwrap();
        (active.node_id, active.address)
    }

    /// Waits until the controller reports a reason for waiting that contains `word`, and returns it.
    pub(crate) async fn waits(&self, word: &str) -> String {
        let mut waits = self.handle.waits();
        let output = |why: &Option<String>| why.as_ref().is_some_and(|why| why.contains(word));
        let why = timeout(TIMEOUT, waits.wait_for(output)).await;
        let why = why.unwrap_or_else(|_| panic!("it never says {word}: {:?}", self.handle.waits().borrow()));
        // The controller cannot change its reason while this borrows it.
        let why = why.map(|why| why.clone()).unwrap().unwrap();
        let mut active = self.handle.active();
        let nobody = active.wait_for(|view| view.active.is_none());
        timeout(TIMEOUT, nobody).await.unwrap().unwrap();
        why
    }
}

pub(crate) fn format(dir: &Path, id: BrokerId) {
    meta_properties::format(dir, Some(&cluster_id()), id, DirectoryId::random()).unwrap();
}

pub(crate) fn list<'a>(seats: impl IntoIterator<Item = &'a Seat>) -> Vec<(BrokerId, String)> {
    let seats = seats.into_iter();
    seats.map(|seat| (seat.id, seat.address.to_string())).collect()
}

/// Starts three controllers, and waits until they have bootstrapped their quorum and know each other's directory ids.
pub(crate) async fn founded() -> (Vec<Seat>, Vec<Running>) {
    let mut seats = vec![Seat::new(101).await, Seat::new(102).await, Seat::new(103).await];
    let voters = list(&seats);
    let mut running = Vec::new();
    for seat in &mut seats {
        running.push(seat.start(&voters).await.unwrap());
    }
    for controller in &running {
        controller.active().await;
    }
    (seats, running)
}
