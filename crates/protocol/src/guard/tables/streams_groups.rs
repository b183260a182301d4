//! Streams groups (KIP-1071) and their topology descriptions (KIP-1331).

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, FieldType, I8, I16, I32, I32S, I64, NULL_STR, RequestSchema, STR, STRS, U16, all, array,
    null_array, since,
};

/// A configuration entry or a client tag.
const KEY_VALUE: FieldType = FieldType::Struct(&[
    all(STR), // key
    all(STR), // value
]);

/// A repartition or changelog topic.
const INTERNAL_TOPIC: FieldType = FieldType::Struct(&[
    all(STR),               // name
    all(I32),               // partitions
    all(I16),               // replication factor
    all(array(&KEY_VALUE)), // topic configs
]);

/// A subtopology, which ends in its copartition groups.
const SUBTOPOLOGY: FieldType = FieldType::Struct(&[
    all(STR),                    // subtopology id
    all(STRS),                   // source topics
    all(STRS),                   // source topic regex
    all(array(&INTERNAL_TOPIC)), // state changelog topics
    all(STRS),                   // repartition sink topics
    all(array(&INTERNAL_TOPIC)), // repartition source topics
    all(array(&FieldType::Struct(&[
        all(array(&I16)), // source topics
        all(array(&I16)), // source topic regex
        all(array(&I16)), // repartition source topics
    ]))),
]);

/// Tasks of one subtopology.
const TASK_IDS: FieldType = FieldType::Struct(&[
    all(STR),  // subtopology id
    all(I32S), // partitions
]);

/// A task's changelog offset.
const TASK_OFFSET: FieldType = FieldType::Struct(&[
    all(STR), // subtopology id
    all(I32), // partition
    all(I64), // offset
]);

/// A source, processor or sink in a topology description.
const NODE: FieldType = FieldType::Struct(&[
    all(STR),      // name
    all(I8),       // node type
    all(STRS),     // source topics
    all(NULL_STR), // sink topic
    all(STRS),     // stores
    all(STRS),     // successors
]);

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::StreamsGroupHeartbeat,
        0..=1,
        0,
        &[
            all(STR),      // group id
            all(STR),      // member id
            all(I32),      // member epoch
            all(I32),      // endpoint information epoch
            all(NULL_STR), // instance id
            all(NULL_STR), // rack id
            all(I32),      // rebalance timeout
            all(FieldType::OptionalStruct(&[
                all(I32),                 // epoch
                all(array(&SUBTOPOLOGY)), // subtopologies
            ])),
            all(null_array(&TASK_IDS)), // active tasks
            all(null_array(&TASK_IDS)), // standby tasks
            all(null_array(&TASK_IDS)), // warmup tasks
            all(NULL_STR),              // process id
            all(FieldType::OptionalStruct(&[
                all(STR), // host
                all(U16), // port
            ])),
            all(null_array(&KEY_VALUE)),   // client tags
            all(null_array(&TASK_OFFSET)), // task offsets
            all(null_array(&TASK_OFFSET)), // task end offsets
            all(BOOL),                     // shutdown application
        ],
    ),
    RequestSchema::new(
        ApiKey::StreamsGroupDescribe,
        0..=1,
        0,
        &[
            all(STRS),      // group ids
            all(BOOL),      // include authorized operations
            since(1, BOOL), // include topology description
        ],
    ),
    RequestSchema::new(
        ApiKey::StreamsGroupTopologyDescriptionUpdate,
        0..=0,
        0,
        &[
            all(STR), // group id
            all(STR), // member id
            all(I32), // topology epoch
            all(FieldType::Struct(&[
                all(array(&FieldType::Struct(&[
                    all(STR),          // subtopology id
                    all(array(&NODE)), // nodes
                ]))),
                all(array(&FieldType::Struct(&[
                    all(NODE), // source
                    all(NODE), // processor
                ]))),
            ])),
        ],
    ),
];
