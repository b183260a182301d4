//! Cluster discovery and features: Metadata, DescribeCluster, UpdateFeatures, FindCoordinator,
//! DescribeTopicPartitions, ApiVersions.

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, FieldType, I8, I16, I32, NULL_STR, RequestSchema, STR, STRS, UUID, all, array, between, null_array,
    since, until,
};

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::Metadata,
        0..=13,
        9,
        &[
            all(null_array(&FieldType::Struct(&[
                since(10, UUID),
                all(NULL_STR), // name
            ]))),
            since(4, BOOL),       // allow auto topic creation
            between(8, 10, BOOL), // include cluster authorized operations
            since(8, BOOL),       // include topic authorized operations
        ],
    ),
    RequestSchema::new(
        ApiKey::DescribeCluster,
        0..=2,
        0,
        &[
            all(BOOL),      // include cluster authorized operations
            since(1, I8),   // endpoint type
            since(2, BOOL), // include fenced brokers
        ],
    ),
    RequestSchema::new(
        ApiKey::UpdateFeatures,
        0..=2,
        0,
        &[
            all(I32), // timeout
            all(array(&FieldType::Struct(&[
                all(STR),       // feature
                all(I16),       // max version level
                until(0, BOOL), // allow downgrade
                since(1, I8),   // upgrade type
            ]))),
            since(1, BOOL), // validate only
        ],
    ),
    RequestSchema::new(
        ApiKey::FindCoordinator,
        0..=6,
        3,
        &[
            until(3, STR),  // key
            since(1, I8),   // key type
            since(4, STRS), // coordinator keys
        ],
    ),
    RequestSchema::new(
        ApiKey::DescribeTopicPartitions,
        0..=0,
        0,
        &[
            all(array(&FieldType::Struct(&[all(STR)]))),
            all(I32), // response partition limit
            all(FieldType::OptionalStruct(&[
                all(STR), // cursor: topic name
                all(I32), // cursor: partition index
            ])),
        ],
    ),
    RequestSchema::new(
        ApiKey::ApiVersions,
        0..=5,
        3,
        &[
            since(3, STR),      // client software name
            since(3, STR),      // client software version
            since(5, NULL_STR), // cluster id
            since(5, I32),      // node id
        ],
    ),
];
