//! Cluster administration: reassignments, the quorum, broker registrations and listing configuration resources.

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, FieldType, I8, I32, NULL_STR, RequestSchema, STR, U16, UUID, all, array, null_array, since,
};

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::AlterPartitionReassignments,
        0..=1,
        0,
        &[
            all(I32),       // timeout
            since(1, BOOL), // allow replication factor change
            all(array(&FieldType::Struct(&[
                all(STR), // topic
                all(array(&FieldType::Struct(&[
                    all(I32),              // partition
                    all(null_array(&I32)), // replicas
                ]))),
            ]))),
        ],
    ),
    RequestSchema::new(
        ApiKey::ListPartitionReassignments,
        0..=0,
        0,
        &[
            all(I32), // timeout
            all(null_array(&FieldType::Struct(&[
                all(STR),         // topic
                all(array(&I32)), // partitions
            ]))),
        ],
    ),
    RequestSchema::new(
        ApiKey::DescribeQuorum,
        0..=2,
        0,
        &[all(array(&FieldType::Struct(&[
            all(STR),                                    // topic
            all(array(&FieldType::Struct(&[all(I32)]))), // partitions
        ])))],
    ),
    RequestSchema::new(ApiKey::UnregisterBroker, 0..=0, 0, &[all(I32)]),
    RequestSchema::new(
        ApiKey::RemoveRaftVoter,
        0..=0,
        0,
        &[
            all(NULL_STR), // cluster
            all(I32),      // voter
            all(UUID),     // its directory
        ],
    ),
    RequestSchema::new(
        ApiKey::ListConfigResources,
        0..=1,
        0,
        &[since(1, array(&I8))], // resource types
    ),
    RequestSchema::new(
        ApiKey::AddRaftVoter,
        0..=1,
        0,
        &[
            all(NULL_STR), // cluster id
            all(I32),      // timeout
            all(I32),      // voter id
            all(UUID),     // voter directory id
            all(array(&FieldType::Struct(&[
                all(STR), // name
                all(STR), // host
                all(U16), // port
            ]))),
            since(1, BOOL), // ack when committed
        ],
    ),
    RequestSchema::new(
        ApiKey::UnregisterController,
        0..=0,
        0,
        &[
            all(I32), // controller id
        ],
    ),
];
