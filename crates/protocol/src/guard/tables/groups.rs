//! Classic groups and offsets: JoinGroup, SyncGroup, Heartbeat, LeaveGroup, OffsetCommit,
//! OffsetFetch, OffsetDelete.

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, BYTES, FieldType, I32, I32S, I64, NEVER, NULL_STR, RequestSchema, STR, UUID, all, array,
    null_array, since, until,
};

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::JoinGroup,
        0..=9,
        6,
        &[
            all(STR),           // group
            all(I32),           // session timeout
            since(1, I32),      // rebalance timeout
            all(STR),           // member id
            since(5, NULL_STR), // group instance id
            all(STR),           // protocol type
            all(array(&FieldType::Struct(&[
                all(STR),   // protocol name
                all(BYTES), // metadata
            ]))),
            since(8, NULL_STR), // reason
        ],
    ),
    RequestSchema::new(
        ApiKey::SyncGroup,
        0..=5,
        4,
        &[
            all(STR),           // group
            all(I32),           // generation
            all(STR),           // member id
            since(3, NULL_STR), // group instance id
            since(5, NULL_STR), // protocol type
            since(5, NULL_STR), // protocol name
            all(array(&FieldType::Struct(&[
                all(STR),   // member id
                all(BYTES), // assignment
            ]))),
        ],
    ),
    RequestSchema::new(
        ApiKey::Heartbeat,
        0..=4,
        4,
        &[
            all(STR),           // group
            all(I32),           // generation
            all(STR),           // member id
            since(3, NULL_STR), // group instance id
        ],
    ),
    RequestSchema::new(
        ApiKey::LeaveGroup,
        0..=5,
        4,
        &[
            all(STR),      // group
            until(2, STR), // member id
            since(
                3,
                array(&FieldType::Struct(&[
                    all(STR),           // member id
                    all(NULL_STR),      // group instance id
                    since(5, NULL_STR), // reason
                ])),
            ),
        ],
    ),
    RequestSchema::new(
        ApiKey::OffsetCommit,
        2..=10,
        8,
        &[
            all(STR),           // group
            all(I32),           // generation or member epoch
            all(STR),           // member id
            since(7, NULL_STR), // group instance id
            until(4, I64),      // retention time
            all(array(&FieldType::Struct(&[
                until(9, STR),   // topic name
                since(10, UUID), // topic id
                all(array(&FieldType::Struct(&[
                    all(I32),      // partition
                    all(I64),      // offset
                    since(6, I32), // leader epoch
                    all(NULL_STR), // metadata
                ]))),
            ]))),
        ],
    ),
    RequestSchema::new(
        ApiKey::OffsetFetch,
        1..=10,
        6,
        &[
            until(7, STR), // group
            until(
                7,
                null_array(&FieldType::Struct(&[
                    all(STR),  // topic name
                    all(I32S), // partitions
                ])),
            ),
            since(
                8,
                array(&FieldType::Struct(&[
                    all(STR),           // group
                    since(9, NULL_STR), // member id
                    since(9, I32),      // member epoch
                    all(null_array(&FieldType::Struct(&[
                        until(9, STR),   // topic name
                        since(10, UUID), // topic id
                        all(I32S),       // partitions
                    ]))),
                ])),
            ),
            since(7, BOOL), // require stable
        ],
    ),
    RequestSchema::new(
        ApiKey::OffsetDelete,
        0..=0,
        NEVER,
        &[
            all(STR), // group
            all(array(&FieldType::Struct(&[
                all(STR), // topic name
                all(array(&FieldType::Struct(&[all(I32)]))),
            ]))),
        ],
    ),
];
