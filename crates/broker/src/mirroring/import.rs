//! Delivers copied groups and transactional ids to their coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coordinator::group::{AuthorizedTopicsFilter, GroupReply, GroupRequest, RequestingClientInfo};
use coordinator::transaction::{
    ImportTransactionalId, InitializeProducer, ProducerIdAndEpoch, TransactionReply, TransactionRequest,
    TransactionStatus,
};
use futures::StreamExt as _;
use futures::future::join_all;
use kafka_protocol::protocol::StrBytes;
use prost::Message;
use protocol::grpc::v1::{
    GroupPositionReport, GroupPositionScan, ImportedGroup, ImportedTransactionalId, RelayImportReply,
    RelayImportRequest,
};
use protocol::{BrokerId, CONSUMER_OFFSETS, ErrorCode, ProducerEpoch, ProducerId, TRANSACTION_STATE};
use tokio::time::timeout;

use super::MirrorManager;
use crate::coordinators::{self, transactions};

/// The size at which a request to a coordinator is full.
const REQUEST_BYTES: usize = 256 << 10;
/// The number of imports that wait at this broker's coordinators at a time.
const CONCURRENCY: usize = 64;
const IMPORT_TIMEOUT: Duration = Duration::from_secs(15);

/// The ids that were not imported, each with its error.
pub(crate) type ImportErrors = Vec<(String, ErrorCode)>;

fn caller() -> RequestingClientInfo {
    RequestingClientInfo {
        client_id: StrBytes::from_static_str("ottla-mirror"),
        client_host: StrBytes::new(),
        api_version: 0,
        topics: AuthorizedTopicsFilter::All,
    }
}

/// Adds a coordinator's reports to `positions`, and returns its error code.
fn collect_positions(reply: GroupReply, positions: &mut Vec<GroupPositionReport>) -> ErrorCode {
    match reply {
        GroupReply::Import(Ok(reports)) => {
            positions.extend(reports);
            ErrorCode::None
        }
        GroupReply::Import(Err(error)) => error,
        _ => ErrorCode::UnknownServerError,
    }
}

impl MirrorManager {
    /// Runs an import at this broker's coordinators.
    pub async fn import_here(&self, request: RelayImportRequest) -> RelayImportReply {
        let code = |error: ErrorCode| i32::from(error.code());
        let groups: Vec<_> = request
            .groups
            .into_iter()
            .map(|group| self.broker.groups.call(caller(), GroupRequest::Import(group)))
            .collect();
        let ids: Vec<_> = request
            .transactional_ids
            .into_iter()
            .map(|id| self.import_transactional_id(id))
            .collect();
        let mut positions = Vec::new();
        let mut reply = RelayImportReply {
            group_errors: futures::stream::iter(groups)
                .buffered(CONCURRENCY)
                .map(|reply| code(collect_positions(reply, &mut positions)))
                .collect()
                .await,
            transactional_id_errors: futures::stream::iter(ids)
                .buffered(CONCURRENCY)
                .map(code)
                .collect()
                .await,
            ..RelayImportReply::default()
        };
        if let Some(scan) = request.scan {
            let mut scanned = 0;
            for shard in self
                .broker
                .groups
                .call_all(&caller(), &GroupRequest::ScanPositions(Arc::new(scan)))
                .await
            {
                scanned += u32::from(collect_positions(shard, &mut positions) == ErrorCode::None);
            }
            reply.scanned_partitions = Some(scanned);
        }
        reply.positions = positions;
        if !request.forgotten_producer_ids.is_empty() {
            let ids = request
                .forgotten_producer_ids
                .into_iter()
                .map(ProducerId)
                .collect();
            let results = self
                .broker
                .transactions
                .call_all_shards(&TransactionRequest::Forget(Arc::new(ids)))
                .await;
            reply.forget_error = results.into_iter().find_map(Result::err).map_or(0, code);
        }
        reply
    }

    /// Runs a scan at all group coordinators. Returns their reports, and whether all of them took part.
    pub(super) async fn scan_positions(&self, scan: GroupPositionScan) -> (Vec<GroupPositionReport>, bool) {
        let image = self.image();
        let Some(topic) = image.topic(CONSUMER_OFFSETS).filter(|_| !scan.topics.is_empty()) else {
            return (Vec::new(), true);
        };
        let mut led = BTreeMap::<Option<BrokerId>, u32>::new();
        for partition in topic.partitions.values() {
            *led.entry(partition.leader).or_default() += 1;
        }
        let request = &RelayImportRequest {
            scan: Some(scan),
            ..RelayImportRequest::default()
        };
        let replies = join_all(led.into_iter().map(|(leader, count)| async move {
            let reply = self.send_import(leader?, request.clone()).await?;
            (reply.scanned_partitions == Some(count)).then_some(reply.positions)
        }))
        .await;
        let is_complete = replies.iter().all(Option::is_some);
        (replies.into_iter().flatten().flatten().collect(), is_complete)
    }

    async fn import_transactional_id(&self, id: ImportedTransactionalId) -> ErrorCode {
        let (Some(status), Ok(epoch)) = (
            TransactionStatus::from_name(&id.state),
            i16::try_from(id.producer_epoch),
        ) else {
            return ErrorCode::InvalidRequest;
        };
        let request = TransactionRequest::Import(ImportTransactionalId {
            transactional_id: id.transactional_id.as_str().into(),
            producer: ProducerIdAndEpoch {
                id: ProducerId(id.producer_id),
                epoch: ProducerEpoch(epoch),
            },
            timeout_ms: id.timeout_ms,
            status,
            replace: id.replace,
        });
        let imported = self.broker.transactions.ask(&id.transactional_id, request).await;
        if imported == Err(ErrorCode::ConcurrentTransactions) {
            self.abort_abandoned_transaction(&id.transactional_id).await;
        }
        imported.err().unwrap_or(ErrorCode::None)
    }

    /// Aborts a transaction that was open in one of this cluster's topics when a failback demoted that topic. Its producer has
    /// gone on in the other cluster, so it would hold up the reversal, and all writes, until its timeout.
    async fn abort_abandoned_transaction(&self, id: &str) {
        let (image, transactions) = (self.image(), &self.broker.transactions);
        let described = transactions
            .ask(id, TransactionRequest::Describe(id.into()))
            .await;
        let Ok(TransactionReply::Described(open)) = described else {
            return;
        };
        let topics = open
            .partitions
            .topics()
            .filter_map(|(name, _)| image.topic(name.as_str()));
        let is_abandoned = topics
            .filter_map(|topic| image.mirrors.unpromoted(topic.id))
            .any(|mirror| mirror.demoted && open.started_ms.is_some_and(|started| started < mirror.since_ms));
        if is_abandoned && open.status == TransactionStatus::Ongoing {
            tracing::warn!(
                transactional_id = id,
                "aborting a transaction that began before the failback"
            );
            let fence = TransactionRequest::Initialize(InitializeProducer {
                transactional_id: id.into(),
                timeout_ms: open.timeout_ms,
                current: None,
                fresh_producer_id: None,
            });
            // The response only says that the abort has begun. The promotion's next attempt repeats the import.
            let _ = transactions.ask(id, fence).await;
        }
    }

    /// Imports groups at their coordinators.
    pub(crate) async fn import_groups(&self, imports: Vec<ImportedGroup>) -> ImportErrors {
        self.import_and_report_groups(imports).await.0
    }

    /// Like [`Self::import_groups`], and also returns the positions that the coordinators have left unchanged.
    pub(super) async fn import_and_report_groups(
        &self,
        imports: Vec<ImportedGroup>,
    ) -> (ImportErrors, Vec<GroupPositionReport>) {
        if imports.is_empty() {
            return (Vec::new(), Vec::new());
        }
        // Without the topic, no group has a coordinator.
        let image = self
            .broker
            .groups
            .ensure_topic()
            .await
            .unwrap_or_else(|_| self.image());
        let routed = imports.into_iter().map(|group| {
            (
                coordinators::coordinator_of(&image, &group.group_id),
                group.group_id.clone(),
                group,
            )
        });
        let request = |groups| RelayImportRequest {
            groups,
            ..RelayImportRequest::default()
        };
        let positions = parking_lot::Mutex::new(Vec::new());
        let codes = |reply: RelayImportReply| {
            positions.lock().extend(reply.positions);
            reply.group_errors
        };
        let errors = self.deliver(routed.collect(), request, codes).await;
        (errors, positions.into_inner())
    }

    /// Imports transactional ids at their coordinators.
    pub(super) async fn import_transactional_ids(
        &self,
        imports: Vec<ImportedTransactionalId>,
    ) -> ImportErrors {
        if imports.is_empty() {
            return Vec::new();
        }
        let image = self
            .broker
            .transactions
            .ensure_topic()
            .await
            .unwrap_or_else(|_| self.image());
        let routed = imports.into_iter().map(|id| {
            (
                transactions::coordinator_of(&image, &id.transactional_id),
                id.transactional_id.clone(),
                id,
            )
        });
        let request = |transactional_ids| RelayImportRequest {
            transactional_ids,
            ..RelayImportRequest::default()
        };
        self.deliver(routed.collect(), request, |reply| reply.transactional_id_errors)
            .await
    }

    /// Makes every transaction coordinator forget the ids that have these producer ids. Returns whether all did.
    pub(super) async fn forget_producers(&self, producer_ids: &BTreeSet<ProducerId>) -> bool {
        let image = self.image();
        let Some(topic) = image
            .topic(TRANSACTION_STATE)
            .filter(|_| !producer_ids.is_empty())
        else {
            return true;
        };
        let leaders: Option<BTreeSet<BrokerId>> = topic
            .partitions
            .values()
            .map(|partition| partition.leader)
            .collect();
        let Some(leaders) = leaders else { return false };
        let request = RelayImportRequest {
            forgotten_producer_ids: producer_ids.iter().map(|id| id.get()).collect(),
            ..RelayImportRequest::default()
        };
        let replies = join_all(
            leaders
                .into_iter()
                .map(|leader| self.send_import(leader, request.clone())),
        )
        .await;
        replies
            .iter()
            .all(|reply| reply.as_ref().is_some_and(|reply| reply.forget_error == 0))
    }

    /// Sends each item to its coordinator. The coordinators work in parallel, each on one request at a time.
    async fn deliver<T: Message>(
        &self,
        items: Vec<(Option<BrokerId>, String, T)>,
        request: fn(Vec<T>) -> RelayImportRequest,
        codes: impl Fn(RelayImportReply) -> Vec<i32> + Copy,
    ) -> ImportErrors {
        let mut by_coordinator: BTreeMap<Option<BrokerId>, Vec<(String, T)>> = BTreeMap::new();
        for (coordinator, id, item) in items {
            by_coordinator.entry(coordinator).or_default().push((id, item));
        }
        let deliveries = by_coordinator.into_iter().map(|(coordinator, items)| async move {
            let (mut items, mut errors) = (items.into_iter().peekable(), Vec::new());
            while items.peek().is_some() {
                let (mut ids, mut chunk, mut bytes) = (Vec::new(), Vec::new(), 0);
                while let Some((id, item)) = items.next_if(|_| bytes < REQUEST_BYTES) {
                    bytes += item.encoded_len();
                    ids.push(id);
                    chunk.push(item);
                }
                let reply = match coordinator {
                    Some(coordinator) => self.send_import(coordinator, request(chunk)).await,
                    None => None,
                };
                let codes = reply.map_or_default(codes);
                for (at, id) in ids.into_iter().enumerate() {
                    let error = codes
                        .get(at)
                        .and_then(|&code| ErrorCode::from_code(i16::try_from(code).ok()?));
                    match error.unwrap_or(ErrorCode::CoordinatorNotAvailable) {
                        ErrorCode::None => {}
                        error => errors.push((id, error)),
                    }
                }
            }
            errors
        });
        join_all(deliveries).await.concat()
    }

    async fn send_import(
        &self,
        broker: BrokerId,
        mut request: RelayImportRequest,
    ) -> Option<RelayImportReply> {
        if broker == self.broker.node_id {
            return Some(self.import_here(request).await);
        }
        request.hello = Some(self.broker.peers.hello(broker));
        let mut peer = self.broker.peers.client(broker).ok()?;
        let reply = timeout(IMPORT_TIMEOUT, peer.import_mirror_state(request))
            .await
            .ok()?;
        reply.ok().map(tonic::Response::into_inner)
    }
}
