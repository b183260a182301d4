//! EventuallyWriteIsAcceptedOrRejected: once faults end, no write waits forever. A leader acknowledges or fails every
//! write that it has appended, and an idempotent producer completes all of its writes.

use crate::broker::Broker;
use crate::producers::Producer;

/// Describes a write that is still waiting, if there is one.
pub(crate) fn waiting(brokers: &[Broker], producers: &[Producer]) -> Option<String> {
    for broker in brokers {
        for (tp, replica) in broker.process.iter().flat_map(|process| &process.replicas) {
            if !replica.waiting.is_empty() {
                let waiting = replica.waiting.len();
                return Some(format!("{waiting} writes to {tp} wait at broker {}", broker.id));
            }
        }
    }
    let late = producers
        .iter()
        .find(|producer| !producer.unanswered.is_empty())?;
    let tp = late.tp;
    Some(format!("a producer waits at {tp} for {:?}", late.unanswered))
}
