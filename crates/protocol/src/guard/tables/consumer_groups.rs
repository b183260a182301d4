//! The KIP-848 consumer protocol and group administration: ConsumerGroupHeartbeat, ConsumerGroupDescribe,
//! DescribeGroups, ListGroups, DeleteGroups.

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, FieldType, I32, I32S, NULL_STR, RequestSchema, STR, STRS, UUID, all, null_array, since,
};

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::ConsumerGroupHeartbeat,
        0..=1,
        0,
        &[
            all(STR),              // group
            all(STR),              // member id
            all(I32),              // member epoch
            all(NULL_STR),         // instance id
            all(NULL_STR),         // rack id
            all(I32),              // rebalance timeout
            all(null_array(&STR)), // subscribed topics
            since(1, NULL_STR),    // subscribed regular expression
            all(NULL_STR),         // server assignor
            all(null_array(&FieldType::Struct(&[
                all(UUID), // topic id
                all(I32S), // partitions
            ]))),
        ],
    ),
    RequestSchema::new(
        ApiKey::ConsumerGroupDescribe,
        0..=1,
        0,
        &[
            all(STRS), // groups
            all(BOOL), // include authorized operations
        ],
    ),
    RequestSchema::new(
        ApiKey::DescribeGroups,
        0..=6,
        5,
        &[
            all(STRS),      // groups
            since(3, BOOL), // include authorized operations
        ],
    ),
    RequestSchema::new(
        ApiKey::ListGroups,
        0..=5,
        3,
        &[
            since(4, STRS), // states
            since(5, STRS), // types
        ],
    ),
    RequestSchema::new(
        ApiKey::DeleteGroups,
        0..=3,
        2,
        &[
            all(STRS), // groups
        ],
    ),
];
