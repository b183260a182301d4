//! Allocates blocks of producer ids (KIP-98). No id is allocated twice in a cluster.

use metadata::records;
use protocol::{
    BrokerEpoch, BrokerId, ProducerId,
    grpc::v1::{AllocateProducerIdsRequest, ProducerIdsRecord, metadata_record::Record},
};

use super::{BrokerError, ControllerResult, DecisionContext};

/// The number of producer ids in a block.
pub const PRODUCER_ID_BLOCK: i32 = 1000;

/// A block of producer ids allocated to one broker incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The first id.
    pub first: ProducerId,
    /// The number of ids, or 0 if the cluster has run out of ids.
    pub count: i32,
}

/// Allocates the next block of producer ids to the requesting broker.
pub fn allocate_producer_ids(
    view: DecisionContext<'_>,
    request: &AllocateProducerIdsRequest,
) -> Result<ControllerResult<ProducerIdBlock>, BrokerError> {
    view.incarnation(BrokerId(request.broker_id), BrokerEpoch(request.broker_epoch))?;
    let first = view.image.next_producer_id;
    let Some(next_producer_id) = first.get().checked_add(PRODUCER_ID_BLOCK.into()) else {
        return Ok(ControllerResult::unchanged(ProducerIdBlock { first, count: 0 }));
    };
    Ok(ControllerResult {
        records: vec![records::record(Record::ProducerIds(ProducerIdsRecord {
            broker_id: request.broker_id,
            broker_epoch: request.broker_epoch,
            next_producer_id,
        }))],
        reply: ProducerIdBlock {
            first,
            count: PRODUCER_ID_BLOCK,
        },
    })
}
