//! Log directories: AlterReplicaLogDirs.

use crate::ApiKey;
use crate::guard::schema::{FieldType, I32S, RequestSchema, STR, all, array};

pub(super) const APIS: &[RequestSchema] = &[RequestSchema::new(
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
)];
