//! NothingRefusedHasEffect: an appended entry either produces the image that the controller expected, or changes
//! nothing. No entry contradicts earlier ones, and none depends on an entry that is not in the log.
//!
//! MetadataLogMatching: the image of every broker, and of every controller that considers itself active, equals the
//! log's image at that offset. It does not matter which controllers streamed the entries, or in what batches.

use metadata::ClusterImage;

use crate::broker::Broker;
use crate::checker::Checker;
use crate::controller::{Active, Appended};

/// `images` has one image for each log entry. Each offset is compared only once per node.
pub(super) fn poll(
    brokers: &mut [Broker],
    actives: &mut [Active],
    images: &[ClusterImage],
    checker: &mut Checker,
) {
    for active in &mut *actives {
        for entry in std::mem::take(&mut active.appended) {
            if let Some(what) = without_basis(&entry, images) {
                let what = format!("node {}, offset {}: {what}", active.node, entry.offset);
                checker.fail("NothingRefusedHasEffect", what);
            }
        }
    }
    let processes = brokers.iter_mut().filter_map(|broker| {
        let process = broker.process.as_mut()?;
        Some((broker.id, &process.seen, &mut process.compared))
    });
    let actives = actives
        .iter_mut()
        .map(|active| (active.node, &active.committed, &mut active.compared));
    for (node, folded, compared) in processes.chain(actives) {
        let Some(offset) = folded.offset.filter(|_| folded.offset != *compared) else {
            continue;
        };
        *compared = folded.offset;
        if images.get(offset.0 as usize) != Some(folded) {
            let what = format!("node {node} has another image at offset {offset} than the log gives");
            checker.fail("MetadataLogMatching", what);
        }
    }
}

/// Describes the entry's unintended effect, if it has one.
fn without_basis(entry: &Appended, images: &[ClusterImage]) -> Option<String> {
    if let Some(contradiction) = entry.contradictions.first() {
        return Some(contradiction.clone());
    }
    let at = entry.offset.0 as usize;
    let (before, after) = (images.get(at.checked_sub(1)?)?, images.get(at)?);
    let holds = says_the_same(after, &entry.decided) || says_the_same(after, before);
    (!holds).then(|| "it was decided on something that is not in the log".to_owned())
}

fn says_the_same(one: &ClusterImage, other: &ClusterImage) -> bool {
    one.brokers == other.brokers
        && one.topics == other.topics
        && one.configs == other.configs
        && one.next_producer_id == other.next_producer_id
}
