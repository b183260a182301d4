//! Transactions in every API version: producers begin, write, commit offsets and end them, and operators describe them.

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeProducersRequest, DescribeTransactionsRequest,
    EndTxnRequest, FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ListTransactionsRequest,
    ProducerId, TransactionalId, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
    add_partitions_to_txn_request::AddPartitionsToTxnTopic,
    describe_producers_request::TopicRequest,
    fetch_response::AbortedTransaction,
    txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
};
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;

use super::{
    ground::{Topic, only_partition, produce_request, topic, wait_for},
    group_offsets::committed,
    groups::{coordinator, group_id},
    records::fetch_request,
};
use harness::{Client, DevNode, batch_with, text, topic_name};

/// Set on batches that belong to a transaction.
const TRANSACTIONAL: i16 = 0x10;
/// The first Produce version that implicitly adds a batch's partition to the transaction.
const ADDS_PARTITIONS: i16 = 12;
/// A Produce version that uses transaction protocol V1.
pub(crate) const FIRST_PROTOCOL: i16 = 11;

/// The state of a transactional producer.
pub(crate) struct Writer {
    pub(crate) client: Client,
    pub(crate) id: TransactionalId,
    pub(crate) producer_id: ProducerId,
    pub(crate) epoch: i16,
    next_sequence: i32,
}

impl Writer {
    /// Creates a producer that has found its coordinator and has its producer id.
    pub(crate) fn new(node: &DevNode, version: i16, name: &str) -> Self {
        let mut client = node.client();
        let find = FindCoordinatorRequest::default()
            .with_key(text(name))
            .with_key_type(1);
        wait_for("a transaction coordinator", || {
            client.call(1, &find).error_code == 0
        });
        let id = TransactionalId(text(name));
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(60_000);
        let mut response = client.call(version, &init);
        wait_for("an identity", || {
            let loads = response.error_code != 0;
            if loads {
                response = client.call(version, &init);
            }
            !loads
        });
        Self {
            client,
            id,
            producer_id: response.producer_id,
            epoch: response.producer_epoch,
            next_sequence: 0,
        }
    }

    fn add(&mut self, version: i16, topics: &[(&str, i32)]) -> Vec<i16> {
        let topics = topics.iter().map(|&(name, partition)| {
            AddPartitionsToTxnTopic::default()
                .with_name(topic_name(name))
                .with_partitions(vec![partition])
        });
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer_id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(topics.collect());
        let response = self.client.call(version, &request);
        let topics = response.results_by_topic_v3_and_below.into_iter();
        topics
            .flat_map(|topic| topic.results_by_partition)
            .map(|partition| partition.partition_error_code)
            .collect()
    }

    /// Produces one record in the transaction, and returns the error code and the offset.
    pub(crate) fn write(&mut self, version: i16, topic: &Topic) -> (i16, i64) {
        let mut result = (0, 0);
        wait_for("the previous transaction's end", || {
            result = self.write_once(version, topic);
            result.0 != ErrorCode::ConcurrentTransactions.code()
        });
        result
    }

    fn write_once(&mut self, version: i16, topic: &Topic) -> (i16, i64) {
        let header = BatchBuilder {
            attributes: TRANSACTIONAL,
            producer_id: self.producer_id.0,
            producer_epoch: self.epoch,
            base_sequence: self.next_sequence,
            ..BatchBuilder::default()
        };
        let request = produce_request(version, topic, -1, batch_with(&header, &[b"x"]))
            .with_transactional_id(Some(self.id.clone()));
        let response = only_partition(self.client.call(version, &request));
        self.next_sequence += i32::from(response.error_code == 0);
        (response.error_code, response.base_offset)
    }

    /// Commits or aborts, and adopts the producer id and epoch from the response.
    pub(crate) fn end(&mut self, version: i16, committed: bool) -> i16 {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch)
            .with_committed(committed);
        let response = self.client.call(version, &request);
        if version >= 5 && response.error_code == 0 {
            assert_eq!(response.producer_id, self.producer_id);
            assert_eq!(response.producer_epoch, self.epoch + 1);
            (self.epoch, self.next_sequence) = (response.producer_epoch, 0);
        }
        response.error_code
    }
}

/// The last stable offset and the first offsets of aborted transactions, from a read-committed fetch.
pub(crate) fn stable(node: &DevNode, version: i16, topic: &Topic) -> (i64, Option<Vec<i64>>) {
    let request = fetch_request(version, topic, 0).with_isolation_level(1);
    let response = node.client().call::<FetchRequest>(version, &request);
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    let aborted = partition.aborted_transactions.as_deref();
    let first_offsets = |aborted: &[AbortedTransaction]| aborted.iter().map(|one| one.first_offset).collect();
    (partition.last_stable_offset, aborted.map(first_offsets))
}

/// A transactional batch is accepted only if its partition belongs to the transaction.
pub(crate) fn produce(node: &DevNode, version: i16) {
    let topic = topic(node, &format!("produce-in-transaction-{version}"));
    let mut writer = Writer::new(node, 4, &format!("produce-{version}"));
    if version < ADDS_PARTITIONS {
        let absent = if version < 11 {
            ErrorCode::InvalidTxnState
        } else {
            ErrorCode::TransactionAbortable
        };
        let refused = writer.write(version, &topic).0;
        assert_eq!(refused, absent.code(), "it was not added");
        assert_eq!(writer.add(3, &[(&topic.name, 0)]), [0]);
    }
    assert_eq!(writer.write(version, &topic), (0, 0));
    assert_eq!(writer.write(version, &topic), (0, 1));
    assert_eq!(stable(node, 17, &topic), (0, Some(vec![])));
    let end = if version < ADDS_PARTITIONS { 4 } else { 5 };
    assert_eq!(writer.end(end, true), 0);
    wait_for("the marker", || stable(node, 17, &topic) == (3, Some(vec![])));
}

/// Every Fetch version lists the aborted transactions.
pub(crate) fn fetch(node: &DevNode, version: i16) {
    let topic = topic(node, &format!("fetch-aborted-{version}"));
    let mut writer = Writer::new(node, 4, &format!("fetch-{version}"));
    for committed in [true, false] {
        assert_eq!(writer.write(13, &topic).0, 0);
        assert_eq!(writer.end(5, committed), 0);
    }
    wait_for("the markers", || {
        stable(node, version, &topic) == (4, Some(vec![2]))
    });
    let request = fetch_request(version, &topic, 0);
    let response = node.client().call::<FetchRequest>(version, &request);
    assert_eq!(response.responses[0].partitions[0].aborted_transactions, None);
}

pub(crate) fn add_partitions(node: &DevNode, version: i16) {
    let topic = topic(node, &format!("add-partitions-{version}"));
    let mut writer = Writer::new(node, 4, &format!("add-{version}"));
    let refused = writer.add(version, &[(&topic.name, 0), ("not-there", 0)]);
    let expected = [
        ErrorCode::OperationNotAttempted.code(),
        ErrorCode::UnknownTopicOrPartition.code(),
    ];
    assert_eq!(refused, expected);
    assert_eq!(writer.add(version, &[(&topic.name, 0)]), [0]);
    assert_eq!(writer.write(FIRST_PROTOCOL, &topic), (0, 0));
    writer.epoch += 1;
    let fenced = if version < 2 {
        ErrorCode::InvalidProducerEpoch
    } else {
        ErrorCode::ProducerFenced
    };
    assert_eq!(writer.add(version, &[(&topic.name, 0)]), [fenced.code()]);
}

pub(crate) fn end(node: &DevNode, version: i16) {
    let topic = topic(node, &format!("end-{version}"));
    let mut writer = Writer::new(node, 4, &format!("end-{version}"));
    let produce = if version >= 5 { 13 } else { FIRST_PROTOCOL };
    for committed in [true, false] {
        if version < 5 {
            // The previous transaction's markers may still be in flight.
            let again = ErrorCode::ConcurrentTransactions.code();
            wait_for("the next transaction", || {
                writer.add(3, &[(&topic.name, 0)]) != [again]
            });
        }
        assert_eq!(writer.write(produce, &topic).0, 0);
        assert_eq!(writer.end(version, committed), 0);
    }
    wait_for("the markers", || stable(node, 17, &topic) == (4, Some(vec![2])));
    writer.epoch += 5;
    let fenced = if version < 2 {
        ErrorCode::InvalidProducerEpoch
    } else {
        ErrorCode::ProducerFenced
    };
    wait_for("the end of the last transaction", || {
        writer.end(version, true) != ErrorCode::ConcurrentTransactions.code()
    });
    assert_eq!(writer.end(version, true), fenced.code());
}

#[test]
fn the_next_transaction_waits_for_the_markers_and_not_for_a_backoff() {
    // A retry after the backoff would come too late, so each request succeeds only if the coordinator holds it.
    let node = DevNode::start(&[
        "add.partitions.to.txn.retry.backoff.max.ms=60000",
        "add.partitions.to.txn.retry.backoff.ms=600000",
    ]);
    let topic = topic(&node, "back-to-back");
    let mut writer = Writer::new(&node, 4, "back-to-back");
    for _ in 0..20 {
        assert_eq!(writer.add(3, &[(&topic.name, 0)]), [0]);
        assert_eq!(writer.write_once(FIRST_PROTOCOL, &topic).0, 0);
        assert_eq!(writer.end(4, true), 0);
    }
    let mut writer = Writer::new(&node, 4, "back-to-back");
    for _ in 0..20 {
        assert_eq!(writer.write_once(ADDS_PARTITIONS, &topic).0, 0);
        assert_eq!(writer.end(5, true), 0);
    }
    assert_eq!(writer.write_once(ADDS_PARTITIONS, &topic), (0, 80));
    let successor = InitProducerIdRequest::default()
        .with_transactional_id(Some(writer.id.clone()))
        .with_transaction_timeout_ms(60_000);
    assert_eq!(writer.client.call(4, &successor).error_code, 0);
    assert_eq!(stable(&node, 17, &topic), (82, Some(vec![80])));
}

pub(crate) fn add_offsets(node: &DevNode, version: i16) {
    let group = format!("add-offsets-{version}");
    drop(coordinator(node, &group));
    let mut writer = Writer::new(node, 4, &group);
    assert_eq!(add_group(&mut writer, version, &group), 0);
    assert_eq!(writer.end(4, true), 0);
}

fn add_group(writer: &mut Writer, version: i16, group: &str) -> i16 {
    let request = AddOffsetsToTxnRequest::default()
        .with_transactional_id(writer.id.clone())
        .with_producer_id(writer.producer_id)
        .with_producer_epoch(writer.epoch)
        .with_group_id(group_id(group));
    writer.client.call(version, &request).error_code
}

/// Transactional offsets take effect when the transaction commits.
pub(crate) fn offset_commit(node: &DevNode, version: i16) {
    let group = format!("offsets-in-transaction-{version}");
    let topic = topic(node, &group).name;
    let mut reader = coordinator(node, &group);
    let mut writer = Writer::new(node, 4, &group);
    if version < 5 {
        assert_eq!(add_group(&mut writer, 4, &group), 0);
    }
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(writer.id.clone())
        .with_group_id(group_id(&group))
        .with_producer_id(writer.producer_id)
        .with_producer_epoch(writer.epoch)
        .with_topics(vec![
            TxnOffsetCommitRequestTopic::default()
                .with_name(topic_name(&topic))
                .with_partitions(vec![
                    TxnOffsetCommitRequestPartition::default()
                        .with_committed_offset(7)
                        .with_committed_metadata(Some(text("note"))),
                ]),
        ]);
    let response = writer.client.call(version, &request);
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    let mut offset = || committed(&mut reader, 6, &group, Some(&topic)).map(|(offset, ..)| offset);
    assert_eq!(offset(), Some(-1));
    assert_eq!(writer.end(if version < 5 { 4 } else { 5 }, true), 0);
    wait_for("the offset", || offset() == Some(7));
}

/// A marker for a producer without an open transaction changes nothing. Operators use this API to end hanging
/// transactions.
pub(crate) fn write_markers(node: &DevNode, version: i16) {
    let topic = topic(node, "write-markers");
    let to = |name: &str| {
        WritableTxnMarkerTopic::default()
            .with_name(topic_name(name))
            .with_partition_indexes(vec![0])
    };
    let marker = WritableTxnMarker::default()
        .with_producer_id(ProducerId(1 << 40))
        .with_topics(vec![to(&topic.name), to("not-there")]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    let response = node.client().call(version, &request);
    let topics = response.markers[0].topics.iter();
    let codes: Vec<i16> = topics.map(|topic| topic.partitions[0].error_code).collect();
    assert_eq!(codes, [0, ErrorCode::UnknownTopicOrPartition.code()]);
    assert_eq!(stable(node, 17, &topic), (1, Some(vec![])));
}

pub(crate) fn describe_producers(node: &DevNode, version: i16) {
    let topic = topic(node, "describe-producers");
    let mut writer = Writer::new(node, 4, "describe-producers");
    assert_eq!(writer.write(13, &topic), (0, 0));
    let ask = |name: &str| {
        let request = DescribeProducersRequest::default().with_topics(vec![
            TopicRequest::default()
                .with_name(topic_name(name))
                .with_partition_indexes(vec![0]),
        ]);
        let mut response = node.client().call(version, &request);
        response.topics.remove(0).partitions.remove(0)
    };
    let open = ask(&topic.name);
    assert_eq!((open.error_code, open.active_producers.len()), (0, 1));
    let producer = &open.active_producers[0];
    assert_eq!(producer.producer_id, writer.producer_id);
    assert_eq!(
        (producer.last_sequence, producer.current_txn_start_offset),
        (0, 0)
    );
    assert_eq!(producer.coordinator_epoch, -1);
    assert_eq!(writer.end(5, false), 0);
    wait_for("the marker", || {
        ask(&topic.name).active_producers[0].current_txn_start_offset == -1
    });
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(ask("not-there").error_code, unknown);
}

pub(crate) fn describe(node: &DevNode, version: i16) {
    let topic = topic(node, "describe-transactions");
    let mut writer = Writer::new(node, 4, "described");
    assert_eq!(writer.write(13, &topic), (0, 0));
    let ids = [writer.id.clone(), TransactionalId(text("nobody"))];
    let request = DescribeTransactionsRequest::default().with_transactional_ids(ids.to_vec());
    let response = node.client().call(version, &request);
    let [open, nobody] = &response.transaction_states[..] else {
        panic!("{response:?}");
    };
    assert_eq!((open.error_code, open.transaction_state.as_str()), (0, "Ongoing"));
    assert_eq!(
        (open.transaction_timeout_ms, open.producer_id),
        (60_000, writer.producer_id)
    );
    assert!(open.transaction_start_time_ms > 0);
    assert_eq!(open.topics[0].topic, topic_name(&topic.name));
    assert_eq!(open.topics[0].partitions, [0]);
    let not_found = ErrorCode::TransactionalIdNotFound.code();
    assert_eq!(nobody.error_code, not_found);
    assert_eq!(writer.end(5, true), 0);
}

pub(crate) fn list(node: &DevNode, version: i16) {
    let name = format!("listed-{version}");
    let topic = topic(node, &name);
    let mut writer = Writer::new(node, 4, &name);
    assert_eq!(writer.write(13, &topic), (0, 0));
    let request = ListTransactionsRequest::default().with_producer_id_filters(vec![writer.producer_id]);
    let ask = |request: &ListTransactionsRequest| {
        let response = node.client().call(version, request);
        assert_eq!(response.error_code, 0);
        let ids = response.transaction_states.into_iter();
        let ids: Vec<String> = ids.map(|state| state.transactional_id.to_string()).collect();
        (ids, response.unknown_state_filters)
    };
    let listed = vec![name];
    assert_eq!(ask(&request), (listed.clone(), vec![]));
    let ongoing = request.clone().with_state_filters(vec![text("Ongoing")]);
    assert_eq!(ask(&ongoing), (listed.clone(), vec![]));
    let slip = request.clone().with_state_filters(vec![text("Going")]);
    assert_eq!(ask(&slip), (vec![], vec![text("Going")]));
    if version >= 1 {
        let old = request.clone().with_duration_filter(3_600_000);
        assert_eq!(ask(&old), (vec![], vec![]));
    }
    if version >= 2 {
        let named = request
            .clone()
            .with_transactional_id_pattern(Some(text("listed-.*")));
        assert_eq!(ask(&named), (listed, vec![]));
        let others = request.with_transactional_id_pattern(Some(text("listed")));
        assert_eq!(ask(&others), (vec![], vec![]), "the whole name counts");
    }
    assert_eq!(writer.end(5, true), 0);
}

/// A new producer with the same transactional id fences the previous one.
pub(crate) fn init_producer_id(node: &DevNode, version: i16) {
    let name = format!("init-{version}");
    let first = Writer::new(node, version, &name);
    let second = Writer::new(node, version, &name);
    assert_eq!((first.epoch, second.epoch), (0, 1));
    assert_eq!(first.producer_id, second.producer_id);
}
