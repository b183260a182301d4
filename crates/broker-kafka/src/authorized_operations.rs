//! A client's authorized operations as Kafka's bit sets (KIP-430). Bit n is the operation with code n in
//! `org.apache.kafka.common.acl.AclOperation`.

use security::acl::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite,
    Read, Write,
};

use broker::service::AuthorizedMetadataView;

/// The value of the authorized operations field if the client did not request it.
pub(super) const NOT_REQUESTED: i32 = i32::MIN;

/// The operations that apply to a topic.
const OF_TOPIC: [Operation; 8] = [
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    DescribeConfigs,
    AlterConfigs,
];
/// The operations that apply to the cluster.
const OF_CLUSTER: [Operation; 7] = [
    Create,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
];
/// The operations that apply to a group.
const OF_GROUP: [Operation; 5] = [Read, Delete, Describe, DescribeConfigs, AlterConfigs];

/// The bit set of the operations that `may` allows.
fn bits(operations: &[Operation], may: impl Fn(Operation) -> bool) -> i32 {
    let allowed = operations.iter().filter(|&&operation| may(operation));
    allowed.fold(0, |bits, operation| bits | 1 << operation.code())
}

/// The client's authorized operations on a topic.
pub(super) fn of_topic(view: &AuthorizedMetadataView, topic: &str) -> i32 {
    bits(&OF_TOPIC, |operation| view.may_with_topic(topic, operation))
}

/// The client's authorized operations on the cluster. As in Kafka, the set is empty if the client lacks the Describe
/// permission.
pub(super) fn of_cluster(view: &AuthorizedMetadataView) -> i32 {
    if !view.may_with_cluster(Describe) {
        return 0;
    }
    bits(&OF_CLUSTER, |operation| view.may_with_cluster(operation))
}

/// The client's authorized operations on a group. They are omitted if not requested, or if describing the group failed.
pub(super) fn of_group(view: &AuthorizedMetadataView, group: &str, requested: bool, error_code: i16) -> i32 {
    if !requested || error_code != 0 {
        return NOT_REQUESTED;
    }
    bits(&OF_GROUP, |operation| view.may_with_group(group, operation))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authorized_operation_bits_match_kafka() {
        let all = |operations| bits(operations, |_| true);
        assert_eq!((all(&OF_TOPIC), all(&OF_CLUSTER)), (0x0df8, 0x1fa0));
        assert_eq!(bits(&OF_TOPIC, |operation| operation == Read), 1 << 3);
    }
}
