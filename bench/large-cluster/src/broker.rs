//! A simulated broker: it registers, sends heartbeats, follows the metadata log and answers probes. It has no replicas.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, bail};
use metadata::ClusterImage;
use protocol::features::{SUPPORTED, SupportedFeatureRange};
use protocol::grpc::v1::broker_message::Message as FromBroker;
use protocol::grpc::v1::broker_session_client::BrokerSessionClient;
use protocol::grpc::v1::controller_message::Message as ToBroker;
use protocol::grpc::v1::node_server::{Node, NodeServer};
use protocol::grpc::v1::{
    BrokerMessage, CommittedEntry, Heartbeat, InternalHello, Listener, NodeProcess, ProbeReply, ProbeRequest,
    Register,
};
use protocol::{BrokerId, DirectoryId, IncarnationId, LOWEST_INTERNAL_VERSION, LeaderEpoch, Offset};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::{Channel, Server, server::TcpIncoming};
use tonic::{Request, Response, Status};

use crate::controller::CLUSTER_ID;

const HEARTBEAT: Duration = Duration::from_millis(500);

/// A simulated broker. Its port refuses connections once it is dropped.
pub(crate) struct Broker {
    hello: InternalHello,
    address: SocketAddr,
    _port: AbortOnDropHandle<Result<(), tonic::transport::Error>>,
}

/// What a simulated broker does with metadata log entries. Real brokers each apply them on their own machine, so most
/// simulated ones skip that work.
#[derive(Clone, Copy)]
pub(crate) enum Entries {
    Applied,
    /// The entries are not applied. Only the image's offset advances.
    Received,
}

/// The metadata and state that a broker's session has received.
#[derive(Clone, Default)]
pub(crate) struct Known {
    pub(crate) image: ClusterImage,
    pub(crate) is_unfenced: bool,
}

/// A broker's session with the controller. It ends when it is dropped.
pub(crate) struct Session {
    known: watch::Receiver<Known>,
    task: AbortOnDropHandle<anyhow::Result<()>>,
}

struct Probed(InternalHello);

#[tonic::async_trait]
impl Node for Probed {
    async fn probe(&self, _: Request<ProbeRequest>) -> Result<Response<ProbeReply>, Status> {
        Ok(Response::new(ProbeReply {
            metadata: None,
            hello: Some(self.0.clone()),
            ..ProbeReply::default()
        }))
    }

    async fn describe_process(&self, _: Request<ProbeRequest>) -> Result<Response<NodeProcess>, Status> {
        Err(Status::unimplemented("a simulated broker has no process"))
    }
}

impl Broker {
    pub(crate) async fn start(id: BrokerId) -> anyhow::Result<Self> {
        let hello = InternalHello {
            cluster_id: CLUSTER_ID.to_owned(),
            node_id: id.get(),
            directory_id: DirectoryId::random().to_vec().into(),
            incarnation_id: IncarnationId::random().to_vec().into(),
            protocol_version: LOWEST_INTERNAL_VERSION,
            expected_node_id: -1,
            features: SUPPORTED.iter().map(SupportedFeatureRange::to_wire).collect(),
            ..InternalHello::default()
        };
        let port = TcpListener::bind("127.0.0.1:0").await?;
        let server = Server::builder().add_service(NodeServer::new(Probed(hello.clone())));
        Ok(Self {
            hello,
            address: port.local_addr()?,
            _port: AbortOnDropHandle::new(tokio::spawn(server.serve_with_incoming(TcpIncoming::from(port)))),
        })
    }

    /// Opens a session as a broker that has already applied `image`.
    pub(crate) fn open(&self, controller: Channel, image: ClusterImage, entries: Entries) -> Session {
        let epoch = image.offset.map_or(-1, |_| image.epoch.get());
        let register = Register {
            hello: Some(self.hello.clone()),
            listeners: vec![Listener {
                name: "PLAINTEXT".to_owned(),
                host: self.address.ip().to_string(),
                port: self.address.port().into(),
                security_protocol: "PLAINTEXT".to_owned(),
            }],
            internal_address: self.address.to_string(),
            log_dirs: vec![self.hello.directory_id.clone()],
            metadata_offset: image.offset.map_or(-1, Offset::get),
            metadata_epoch: epoch,
            highest_controller_epoch: epoch,
            ..Register::default()
        };
        let (notify, known) = watch::channel(Known {
            image,
            is_unfenced: false,
        });
        let task = AbortOnDropHandle::new(tokio::spawn(run_session(controller, register, entries, notify)));
        Session { known, task }
    }
}

impl Session {
    /// Waits until the condition holds, and returns the metadata image.
    pub(crate) async fn until(
        &mut self,
        condition: impl FnMut(&Known) -> bool,
    ) -> anyhow::Result<ClusterImage> {
        if let Ok(known) = self.known.wait_for(condition).await {
            return Ok(known.image.clone());
        }
        (&mut self.task).await??;
        bail!("the session has ended")
    }
}

async fn run_session(
    controller: Channel,
    register: Register,
    entries: Entries,
    notify: watch::Sender<Known>,
) -> anyhow::Result<()> {
    let (outbound, messages) = mpsc::channel(4);
    outbound.send(FromBroker::Register(register)).await?;
    let messages = ReceiverStream::new(messages).map(|message| BrokerMessage {
        message: Some(message),
    });
    let mut inbound = BrokerSessionClient::new(controller)
        .session(messages)
        .await?
        .into_inner();
    let mut known = notify.borrow().clone();
    let mut broker_epoch = None;
    let mut heartbeats = tokio::time::interval(HEARTBEAT);
    loop {
        tokio::select! {
            _ = heartbeats.tick() => if let Some(broker_epoch) = broker_epoch {
                let applied_offset = known.image.offset.map_or(-1, Offset::get);
                let heartbeat = Heartbeat { broker_epoch, applied_offset, ..Heartbeat::default() };
                outbound.send(FromBroker::Heartbeat(heartbeat)).await?;
            },
            message = inbound.message() => match message?.context("the controller has hung up")?.message {
                Some(ToBroker::Registered(registered)) => broker_epoch = Some(registered.broker_epoch),
                Some(ToBroker::State(state)) => known.is_unfenced = !state.fenced,
                Some(ToBroker::Entries(committed)) => take(&mut known.image, &committed.entries, entries)?,
                Some(ToBroker::Voters(_)) | None => {}
                Some(ToBroker::Snapshot(_)) => bail!("the broker has fallen behind the log's start"),
                Some(rejection) => bail!("{rejection:?}"),
            },
        }
        notify.send_replace(known.clone());
    }
}

fn take(image: &mut ClusterImage, committed: &[CommittedEntry], entries: Entries) -> anyhow::Result<()> {
    for entry in committed {
        let records = match entries {
            Entries::Applied => entry.decoded()?,
            Entries::Received => None,
        };
        *image = image.apply(Offset(entry.offset), LeaderEpoch(entry.epoch), records.as_ref())?;
    }
    Ok(())
}
