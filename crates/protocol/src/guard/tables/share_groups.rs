//! Share groups (KIP-932): membership, fetching, acknowledging and administration.

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, FieldType, I8, I32, I32S, I64, NULL_STR, RequestSchema, STR, STRS, UUID, all, array, null_array,
    since,
};

/// A topic's partitions, each with its acknowledgements.
const ACKNOWLEDGED_TOPIC: FieldType = FieldType::Struct(&[
    all(UUID), // topic id
    all(array(&FieldType::Struct(&[
        all(I32), // partition
        all(array(&FieldType::Struct(&[
            all(I64),        // first offset
            all(I64),        // last offset
            all(array(&I8)), // acknowledge types
        ]))),
    ]))),
]);

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::ShareGroupHeartbeat,
        1..=1,
        0,
        &[
            all(STR),              // group
            all(STR),              // member id
            all(I32),              // member epoch
            all(NULL_STR),         // rack id
            all(null_array(&STR)), // subscribed topics
        ],
    ),
    RequestSchema::new(
        ApiKey::ShareGroupDescribe,
        1..=1,
        0,
        &[
            all(STRS), // groups
            all(BOOL), // include authorized operations
        ],
    ),
    RequestSchema::new(
        ApiKey::AlterShareGroupOffsets,
        0..=0,
        0,
        &[
            all(STR), // group
            all(array(&FieldType::Struct(&[
                all(STR), // topic name
                all(array(&FieldType::Struct(&[
                    all(I32), // partition
                    all(I64), // start offset
                ]))),
            ]))),
        ],
    ),
    RequestSchema::new(
        ApiKey::DeleteShareGroupOffsets,
        0..=0,
        0,
        &[
            all(STR),                                    // group
            all(array(&FieldType::Struct(&[all(STR)]))), // topic names
        ],
    ),
    RequestSchema::new(
        ApiKey::ShareFetch,
        1..=2,
        0,
        &[
            all(NULL_STR),                   // group id
            all(NULL_STR),                   // member id
            all(I32),                        // share session epoch
            all(I32),                        // max wait
            all(I32),                        // min bytes
            all(I32),                        // max bytes
            all(I32),                        // max records
            all(I32),                        // batch size
            since(2, I8),                    // share acquire mode
            since(2, BOOL),                  // is renew ack
            all(array(&ACKNOWLEDGED_TOPIC)), // topics
            all(array(&FieldType::Struct(&[
                all(UUID), // topic id
                all(I32S), // partitions
            ]))),
        ],
    ),
    RequestSchema::new(
        ApiKey::ShareAcknowledge,
        1..=2,
        0,
        &[
            all(NULL_STR),                   // group id
            all(NULL_STR),                   // member id
            all(I32),                        // share session epoch
            since(2, BOOL),                  // is renew ack
            all(array(&ACKNOWLEDGED_TOPIC)), // topics
        ],
    ),
    RequestSchema::new(
        ApiKey::DescribeShareGroupOffsets,
        0..=1,
        0,
        &[all(array(&FieldType::Struct(&[
            all(STR), // group id
            all(null_array(&FieldType::Struct(&[
                all(STR),  // topic name
                all(I32S), // partitions
            ]))),
        ])))],
    ),
];
