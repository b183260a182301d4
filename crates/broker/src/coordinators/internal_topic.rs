//! Creates an internal topic when the first client asks for its coordinator.

use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use protocol::ErrorCode;
use protocol::grpc::v1::{ConfigEntry, CreateTopicsReply, CreateTopicsRequest, NewTopic};
use tokio::time::Instant;

use crate::controller_client::ControllerClient;
use crate::session::ImageStore;

/// How long a broker that has just started waits for others before the topic is created with fewer
/// replicas than were asked for: the brokers of a new cluster do not all start in the same second, and a
/// replication factor stays.
const GRACE: Duration = Duration::from_secs(10);

/// How long one request waits for the topic; its client asks again.
const CREATE_WAIT: Duration = Duration::from_secs(5);

/// How the topic is made.
#[derive(Debug)]
pub(super) struct TopicPlan {
    pub(super) name: &'static str,
    pub(super) partitions: i32,
    /// As many as there are brokers, where those are fewer.
    pub(super) replication_factor: i32,
    /// The key that asks for it.
    pub(super) replication_factor_key: &'static str,
    pub(super) configs: Vec<(&'static str, String)>,
}

/// The topic and its creation. A clone is a handle to the same.
#[derive(Clone, Debug)]
pub(super) struct InternalTopic {
    images: ImageStore,
    controller: ControllerClient,
    plan: Arc<TopicPlan>,
    started: Instant,
    /// One creation at a time.
    creating: Arc<tokio::sync::Mutex<()>>,
}

impl InternalTopic {
    /// Whether it is there, as far as this broker knows.
    pub(super) fn exists(&self) -> bool {
        self.images.current().topic(self.plan.name).is_some()
    }

    /// For a broker that started at `started`.
    pub(super) fn new(
        images: ImageStore,
        controller: ControllerClient,
        plan: TopicPlan,
        started: Instant,
    ) -> Self {
        Self {
            images,
            controller,
            plan: Arc::new(plan),
            started,
            creating: Arc::default(),
        }
    }

    /// An image that has the topic. Creates it where it is not there; `CoordinatorNotAvailable`, with a
    /// sentence, where that does not work now.
    pub(super) async fn ensure(&self) -> Result<Arc<ClusterImage>, (ErrorCode, String)> {
        let (image, name) = (self.images.current(), self.plan.name);
        if image.topic(name).is_some() {
            return Ok(image);
        }
        let deadline = Instant::now() + CREATE_WAIT;
        let unavailable = |why: String| (ErrorCode::CoordinatorNotAvailable, why);
        let Ok(_turn) = tokio::time::timeout_at(deadline, self.creating.lock()).await else {
            return Err(unavailable(format!("{name} is being created")));
        };
        let image = self.images.current();
        if image.topic(name).is_some() {
            return Ok(image);
        }
        // Those that are down count: they get their copy when they are back.
        let registered = i32::try_from(image.brokers.len()).unwrap_or(i32::MAX);
        let wanted = self.plan.replication_factor;
        if registered == 0 || (registered < wanted && self.started.elapsed() < GRACE) {
            return Err(unavailable(format!(
                "{name} needs {wanted} replicas, but only {registered} brokers are registered so far"
            )));
        }
        if registered < wanted {
            tracing::warn!(
                wanted,
                registered,
                "{name} is created with as many replicas as there are brokers; {} asks for more",
                self.plan.replication_factor_key
            );
        }
        let request = self.request(wanted.min(registered));
        match self.controller.create_topics(request, deadline).await {
            Ok(reply) => match refusal(reply) {
                None => {
                    let image = self.images.current();
                    tracing::info!(partitions = self.plan.partitions, "{name} was created");
                    Ok(image)
                }
                Some(why) => Err(unavailable(format!("{name} cannot be created: {why}"))),
            },
            Err(error) => Err(unavailable(format!("{name} cannot be created: {error}"))),
        }
    }

    fn request(&self, replication_factor: i32) -> CreateTopicsRequest {
        let config = |(key, value): &(&str, String)| ConfigEntry {
            key: (*key).to_owned(),
            value: Some(value.clone()),
        };
        CreateTopicsRequest {
            topics: vec![NewTopic {
                name: self.plan.name.to_owned(),
                partitions: self.plan.partitions,
                replication_factor,
                configs: self.plan.configs.iter().map(config).collect(),
                ..NewTopic::default()
            }],
            validate_only: false,
            timeout_ms: CREATE_WAIT.as_millis() as u32,
            auto_create: false,
        }
    }
}

/// Why the controller did not create it; another broker may have been faster.
fn refusal(reply: CreateTopicsReply) -> Option<String> {
    let error = reply.topics.into_iter().next()?.error?;
    let exists = i32::from(ErrorCode::TopicAlreadyExists.code());
    (error.code != 0 && error.code != exists).then_some(error.message)
}
