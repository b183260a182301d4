//! Membership and administration of share groups (KIP-932). Their other requests are declared in [`crate::messages`].

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, FieldType, I32, I64, NULL_STR, RequestSchema, STR, STRS, all, array, null_array,
};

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
];
