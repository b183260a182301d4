//! Iceberg tables: describing them, loading them for the catalog, and deleting them.

mod catalog;
mod holds;
mod host;
mod rows;
mod schemas;
mod threads;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::configs::{TableMode, TableSettings, is_protected_from_deletion};
use metadata::tiering::TablePointer;
use metadata::{ClusterImage, Topic};
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{
    DeleteTableRequest, DeleteTableResponse, DescribeTablesRequest, DescribeTablesResponse,
};
use protocol::{BrokerId, ErrorCode, TopicName};
use replication::FetchIsolation;
use security::acl::Operation;
use server::http::{BoundedSeries, MetricFamily, MetricsCollector, RenderedSeries, SeriesBudget};
use tables::UnrememberedErasure;
use tokio::time::{Instant, timeout};

use self::host::BrokerTableHost;
use crate::audit::AuditedOperation;
use crate::context::BrokerContext;
use crate::service::{
    AuthorizationGrant, AuthorizedMetadataView, AuthorizedTopic, CallerScopedBrokerService, ForwardingPolicy,
    ServiceError, ServiceResult, fan_out,
};
use crate::serving_node::ServingNode;

/// The timeout for another broker's part.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for comparing a table with its topic before that is deleted.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(10);

/// The current version of a table.
#[derive(Clone, Debug)]
pub struct LoadedTable {
    /// The URL of the metadata file.
    pub metadata_location: String,
    /// Its JSON.
    pub metadata: Bytes,
}

/// Runs the writers of the tables that belong to this broker, and watches the records that its replicas keep for any table.
pub async fn write(broker: Arc<BrokerContext>) {
    let writers = async {
        broker.tiering.await_first_check().await;
        broker.tiering.await_reboot_report().await;
        let (host, images) = (BrokerTableHost::new(&broker), broker.images.subscribe());
        broker
            .tables
            .run(Arc::new(host), broker.config.node_id, images)
            .await;
    };
    tokio::select! {
        biased;
        () = writers => {}
        () = holds::watch(&broker) => {}
    }
}

/// Collects the metrics of the tables that this broker writes, at each scrape.
#[derive(Debug)]
pub struct TableSeries(pub Arc<BrokerContext>, pub SeriesBudget);

impl MetricsCollector for TableSeries {
    fn collect(&self) -> RenderedSeries {
        let (broker, image, mut series) = (&self.0, self.0.images.current(), BoundedSeries::new(self.1));
        for topic in broker
            .tables
            .topics()
            .iter()
            .filter_map(|id| image.topics.get(id))
        {
            let table = broker
                .tables
                .describe(&image, topic, &broker.config.node_defaults, |_| String::new());
            for (name, help, value) in tables::metric_names::GAUGES {
                if let Some(value) = value(&table) {
                    // Topic names have nothing to escape.
                    let labels = format_args!(r#"{{topic="{}"}}"#, table.topic);
                    series.add(MetricFamily::gauge(name, help), labels, value);
                }
            }
        }
        series.finish()
    }
}

fn no_table(topic: &str) -> ServiceError {
    ServiceError::NotFound(format!(
        "topic {topic:.255} has no Iceberg table; set ottla.iceberg.mode to give it one"
    ))
}

/// A table may have the last copy of its rows, so it shares its topic's protection.
fn check_unprotected(image: &ClusterImage, topic: &TopicName) -> ServiceResult<()> {
    if is_protected_from_deletion(image, topic) {
        return Err(ServiceError::FailedPrecondition(format!(
            "topic {topic} has ottla.deletion.protection=true, which also protects its table; set it to false first"
        )));
    }
    Ok(())
}

/// Fails if the topic's next table could get rows that were erased from this one.
async fn check_erasures_remembered(
    host: &BrokerTableHost,
    topic: &Topic,
    pointer: &TablePointer,
) -> ServiceResult<()> {
    let check = tables::find_unremembered_erasure(host, topic, pointer);
    let checked = timeout(COMPARISON_TIMEOUT, check).await;
    match checked.unwrap_or_else(|_| Err("the store or a leader does not respond".to_owned())) {
        Ok(None) => Ok(()),
        Ok(Some(UnrememberedErasure::ReplacedRows)) => Err(ServiceError::FailedPrecondition(format!(
            "an erasure has removed the replaced and deleted rows from the table of topic {}, and a table of all records could get \
             them again from the topic. Keep ottla.iceberg.rows=latest, or pass --forget-erasures and erase the rows again afterwards",
            topic.name
        ))),
        Ok(Some(UnrememberedErasure::BeforeUpgrade)) => Err(ServiceError::FailedPrecondition(format!(
            "rows were erased from the table of topic {} below metadata.version {SAFE_DEFAULTS}, and a new table would get them \
             again from the topic. Delete those records first, or pass --forget-erasures and erase the rows again afterwards",
            topic.name
        ))),
        Err(why) => Err(ServiceError::Unavailable(format!(
            "cannot check whether a new table would get erased rows: {why}. Try again, or pass --forget-erasures to accept that"
        ))),
    }
}

/// Looks up a topic on which the caller may perform `operation`.
fn authorized_topic<'a>(
    view: &'a AuthorizedMetadataView,
    name: &str,
    operation: Operation,
) -> ServiceResult<AuthorizedTopic<'a>> {
    view.topic_named(name, operation).map_err(|code| match code {
        ErrorCode::TopicAuthorizationFailed => ServiceError::Rejected(code, view.denial()),
        _ => ServiceError::NotFound(format!("topic {name:.255} does not exist")),
    })
}

impl CallerScopedBrokerService {
    /// Fails if deleting `topic` would leave behind a table that lacks its last records. The caller may delete the topic.
    pub(in crate::service) async fn check_kept_table(
        &self,
        image: &ClusterImage,
        topic: &Topic,
    ) -> ServiceResult<()> {
        let settings = TableSettings::resolve(image, &topic.name);
        if !settings.outlives_topic || settings.mode == TableMode::Disabled {
            return Ok(());
        }
        let compared = match self.node(AuthorizationGrant::FREE) {
            ServingNode::Broker(broker) => {
                let host = BrokerTableHost::new(broker);
                // An open transaction hides the acknowledged records after it, which the table must also get.
                let offsets = host.log_offsets(topic, FetchIsolation::ReadUncommitted);
                let compared = timeout(
                    COMPARISON_TIMEOUT,
                    tables::check_complete(&host, topic.id, offsets),
                );
                compared
                    .await
                    .unwrap_or_else(|_| Err("the store or a leader does not respond".to_owned()))
            }
            ServingNode::Controller(_) => {
                Err("a controller cannot check it, so send the request to a broker".to_owned())
            }
        };
        compared.map_err(|why| {
            let message = format!(
                "topic {} has ottla.iceberg.delete=false, and its table may be incomplete: {why}. Stop the producers, let \
                 open transactions and delivery delays end, and repeat this once `ottla tables describe` shows that the \
                 table is up to date. To keep the table as it is, set ottla.iceberg.mode=disabled",
                topic.name
            );
            ServiceError::Rejected(ErrorCode::PolicyViolation, message)
        })
    }

    /// Describes the tables of the topics that the caller may describe, and asks their writers for their state.
    pub async fn describe_tables(
        &self,
        request: DescribeTablesRequest,
        forwarding: ForwardingPolicy,
    ) -> Result<DescribeTablesResponse, ServiceError> {
        let (broker, view) = (self.broker(AuthorizationGrant::FREE), self.view());
        let image = view.whole(AuthorizationGrant::FREE);
        let mut topics: Vec<_> = match request.topic.as_str() {
            "" => view.topics().collect(),
            name => vec![authorized_topic(&view, name, Operation::Describe)?.topic()],
        };
        topics.retain(|topic| tables::has_table(image, topic));
        if topics.is_empty() && !request.topic.is_empty() {
            return Err(no_table(&request.topic));
        }
        if !request.topic.is_empty() {
            // After a timeout, the writer's last figure applies.
            let host = BrokerTableHost::new(broker);
            let _ = timeout(TIMEOUT / 3, broker.tables.update_lag(&host, topics[0])).await;
        }
        topics.sort_by_key(|topic| &topic.name);
        let (node, files) = (&broker.config.node_defaults, broker.tiering.table_files());
        let tables = topics
            .iter()
            .map(|topic| broker.tables.describe(image, topic, node, |key| files.url(key)));
        let mut described = DescribeTablesResponse {
            tables: tables.collect(),
            unavailable: Vec::new(),
        };
        let writers = described
            .tables
            .iter()
            .filter_map(|table| table.writer.map(BrokerId));
        let others: BTreeSet<_> = writers
            .filter(|&id| id != self.broker_id() && forwarding != ForwardingPolicy::LocalOnly)
            .collect();
        let request = &request;
        let responses = fan_out(others, Some(Instant::now() + TIMEOUT), |id| async move {
            let mut peer = broker.peers.admin(id, TIMEOUT).await?;
            Ok(peer.describe_tables(request.clone()).await?.into_inner())
        });
        for (id, response) in responses.await {
            match response {
                Ok(part) => {
                    for table in part.tables {
                        let found = described
                            .tables
                            .binary_search_by(|known| known.topic.cmp(&table.topic));
                        if let Some(known) = found.ok().map(|index| &mut described.tables[index])
                            && known.writer == Some(id.get())
                        {
                            *known = table;
                        }
                    }
                }
                Err(error) => described.unavailable.push(format!("broker {id}: {error}")),
            }
        }
        for table in &mut described.tables {
            if let Some(contents) = &mut table.contents
                && !view.may_with_topic(&table.topic, Operation::Read)
            {
                contents.last_row_error.clear();
                // The columns' names can come from records.
                contents.notices.retain(|notice| notice.column.is_empty());
            }
        }
        Ok(described)
    }

    /// Deletes a topic's table, whose files follow after the delete delay, or only removes its lost files.
    pub async fn delete_table(
        &self,
        request: DeleteTableRequest,
    ) -> Result<DeleteTableResponse, ServiceError> {
        let (view, topic) = (self.view(), request.topic.as_str());
        let found = authorized_topic(&view, topic, Operation::Delete)?;
        let (broker, image) = (self.broker(found.grant), view.whole(found.grant));
        let pointer = image
            .tiering
            .tables
            .get(&found.id)
            .ok_or_else(|| no_table(topic))?;
        let mut response = DeleteTableResponse {
            location: broker.tiering.table_files().url(&pointer.directory),
            ..DeleteTableResponse::default()
        };
        if request.only_lost_files {
            self.audit_change(AuditedOperation::DeleteLostTableFiles, [topic]);
            let dropped = tables::drop_lost_files(&BrokerTableHost::new(broker), found.id, pointer).await;
            let failed =
                |why| ServiceError::Unavailable(format!("cannot remove the lost files; try again: {why}"));
            (response.lost_files, response.lost_rows) = dropped.map_err(failed)?;
        } else {
            check_unprotected(image, &found.name)?;
            let host = BrokerTableHost::new(broker);
            if !request.forget_erasures && pointer.sequence > 0 {
                check_erasures_remembered(&host, found.topic(), pointer).await?;
            }
            self.audit_change(AuditedOperation::DeleteTable, [topic]);
            if request.forget_erasures {
                let forgotten = tables::forget_erasures(&host, found.topic()).await;
                forgotten.map_err(ServiceError::Unavailable)?;
            }
            broker
                .tiering
                .alter(Change::DeleteTable(pointer.directory.clone()))
                .await?;
        }
        Ok(response)
    }

    /// The names of the committed tables whose topics the caller may describe, in order.
    pub fn table_names(&self) -> Vec<TopicName> {
        let view = self.view();
        let image = view.whole(AuthorizationGrant::FREE);
        let committed = image
            .tiering
            .tables
            .iter()
            .filter(|(_, table)| table.sequence > 0);
        let topics = committed.filter_map(|(id, _)| image.topics.get(id));
        let mut names: Vec<_> = topics.map(|topic| topic.name.clone()).collect();
        names.retain(|name| view.may_with_topic(name.as_str(), Operation::Describe));
        names.sort();
        names
    }

    /// Reads the current metadata of a topic's table. Returns `None` if there is no such topic or table.
    pub async fn load_table(&self, topic: &str) -> Result<Option<LoadedTable>, ServiceError> {
        let view = self.view();
        let found = match authorized_topic(&view, topic, Operation::Read) {
            Err(ServiceError::NotFound(_)) => return Ok(None),
            found => found?,
        };
        let pointer = view.whole(found.grant).tiering.tables.get(&found.id);
        let Some((pointer, key)) = pointer.and_then(|pointer| Some((pointer, pointer.metadata_key()?)))
        else {
            return Ok(None);
        };
        let broker = self.broker(found.grant);
        let metadata = tables::read_metadata_file(&BrokerTableHost::new(broker), pointer).await;
        Ok(Some(LoadedTable {
            metadata_location: broker.tiering.table_files().url(&key),
            metadata: metadata.map_err(ServiceError::Unavailable)?,
        }))
    }
}
