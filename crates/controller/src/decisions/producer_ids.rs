//! Allocates blocks of producer ids (KIP-98). No id is allocated twice in a cluster.

use metadata::{mirrors, records};
use protocol::{
    BrokerEpoch, BrokerId, ProducerId,
    grpc::v1::{AllocateProducerIdsRequest, ProducerIdsRecord, metadata_record::Record},
};

use super::{BrokerError, ControllerResult, DecisionContext};

/// The number of producer ids in a block.
pub const PRODUCER_ID_BLOCK: i32 = 1000;

/// The bounds of the start of a cluster's own range of producer ids. Kafka counts from 0 and never reaches the lower
/// one. Below the upper one, ids are exact as JSON numbers. Two clusters that each issue a billion ids overlap with a
/// probability of one in two million.
const PRODUCER_ID_RANGE_STARTS: std::ops::Range<u64> = 1 << 41..1 << 52;

/// A block of producer ids allocated to one broker incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The first id.
    pub first: ProducerId,
    /// The number of ids, or 0 if the cluster has run out of ids.
    pub count: i32,
}

/// Chooses the start of a cluster's own range of producer ids.
pub(super) fn random_range_start(seed: u64) -> ProducerId {
    let std::ops::Range { start, end } = PRODUCER_ID_RANGE_STARTS;
    ProducerId((start + seed % (end - start)) as i64)
}

/// The end of the ids that a cluster without its own range may have issued, counting from 0 as Kafka does. An imported
/// cluster continues at a multiple of 2^40, and has taken over Kafka's producers below that.
pub(super) fn shared_ids_end(image: &metadata::ClusterImage) -> ProducerId {
    image.next_producer_id.min(ProducerId(1 << 40))
}

/// Allocates the next block of producer ids to the requesting broker.
///
/// A cluster's very first block begins a range of its own, which the random `seed` selects, if its `metadata.version`
/// allows that. None of its producers can then share an id with a producer in a log that it mirrors later.
pub fn allocate_producer_ids(
    view: DecisionContext<'_>,
    request: &AllocateProducerIdsRequest,
    seed: u64,
) -> Result<ControllerResult<ProducerIdBlock>, BrokerError> {
    view.incarnation(BrokerId(request.broker_id), BrokerEpoch(request.broker_epoch))?;
    let (mut first, mut records) = (view.image.next_producer_id, Vec::new());
    if first.get() == 0 {
        first = random_range_start(seed);
        records.push(mirrors::producer_id_range_record(first, ProducerId(0)));
    }
    let Some(next_producer_id) = first.get().checked_add(PRODUCER_ID_BLOCK.into()) else {
        return Ok(ControllerResult::unchanged(ProducerIdBlock { first, count: 0 }));
    };
    records.push(records::record(Record::ProducerIds(ProducerIdsRecord {
        broker_id: request.broker_id,
        broker_epoch: request.broker_epoch,
        next_producer_id,
    })));
    Ok(ControllerResult {
        records,
        reply: ProducerIdBlock {
            first,
            count: PRODUCER_ID_BLOCK,
        },
    })
}
