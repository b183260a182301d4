//! Transactions: producers' requests to their coordinator, and transaction administration.

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, FieldType, I8, I16, I32, I32S, I64, NULL_STR, RequestSchema, STR, STRS, UUID, all, array, since,
    until,
};

/// A topic with some of its partitions.
const TOPIC: FieldType = FieldType::Struct(&[
    all(STR),  // name
    all(I32S), // partitions
]);

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::AddPartitionsToTxn,
        0..=5,
        3,
        &[
            since(
                4,
                array(&FieldType::Struct(&[
                    all(STR),           // transactional id
                    all(I64),           // producer id
                    all(I16),           // producer epoch
                    all(BOOL),          // verify only
                    all(array(&TOPIC)), // topics
                ])),
            ),
            until(3, STR),           // transactional id
            until(3, I64),           // producer id
            until(3, I16),           // producer epoch
            until(3, array(&TOPIC)), // topics
        ],
    ),
    RequestSchema::new(
        ApiKey::AddOffsetsToTxn,
        0..=4,
        3,
        &[
            all(STR), // transactional id
            all(I64), // producer id
            all(I16), // producer epoch
            all(STR), // group
        ],
    ),
    RequestSchema::new(
        ApiKey::EndTxn,
        0..=5,
        3,
        &[
            all(STR),  // transactional id
            all(I64),  // producer id
            all(I16),  // producer epoch
            all(BOOL), // committed
        ],
    ),
    RequestSchema::new(
        ApiKey::TxnOffsetCommit,
        0..=6,
        3,
        &[
            all(STR),           // transactional id
            all(STR),           // group
            all(I64),           // producer id
            all(I16),           // producer epoch
            since(3, I32),      // generation
            since(3, STR),      // member id
            since(3, NULL_STR), // group instance id
            all(array(&FieldType::Struct(&[
                until(5, STR),  // topic name
                since(6, UUID), // topic id
                all(array(&FieldType::Struct(&[
                    all(I32),      // partition
                    all(I64),      // offset
                    since(2, I32), // leader epoch
                    all(NULL_STR), // metadata
                ]))),
            ]))),
        ],
    ),
    RequestSchema::new(ApiKey::DescribeProducers, 0..=0, 0, &[all(array(&TOPIC))]),
    RequestSchema::new(
        ApiKey::DescribeTransactions,
        0..=0,
        0,
        &[all(STRS)], // transactional ids
    ),
    RequestSchema::new(
        ApiKey::ListTransactions,
        0..=2,
        0,
        &[
            all(STRS),          // states
            all(array(&I64)),   // producer ids
            since(1, I64),      // duration
            since(2, NULL_STR), // pattern of transactional ids
        ],
    ),
    RequestSchema::new(
        ApiKey::WriteTxnMarkers,
        1..=2,
        1,
        &[all(array(&FieldType::Struct(&[
            all(I64),  // producer id
            all(I16),  // producer epoch
            all(BOOL), // transaction result
            all(array(&FieldType::Struct(&[
                all(STR),  // name
                all(I32S), // partitions
            ]))),
            all(I32),     // coordinator epoch
            since(2, I8), // transaction version
        ])))],
    ),
];
