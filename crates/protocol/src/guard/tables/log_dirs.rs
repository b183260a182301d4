//! Log directories: AlterReplicaLogDirs, DescribeLogDirs.

use crate::ApiKey;
use crate::guard::schema::{FieldType, I32S, RequestSchema, STR, all, array, null_array};

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::AlterReplicaLogDirs,
        1..=2,
        2,
        &[all(array(&FieldType::Struct(&[
            all(STR), // path
            all(array(&FieldType::Struct(&[
                all(STR),  // topic
                all(I32S), // partitions
            ]))),
        ])))],
    ),
    RequestSchema::new(
        ApiKey::DescribeLogDirs,
        1..=5,
        2,
        &[all(null_array(&FieldType::Struct(&[
            all(STR),  // topic
            all(I32S), // partitions
        ])))],
    ),
];
