//! Configs: DescribeConfigs, AlterConfigs, IncrementalAlterConfigs.

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, FieldType, I8, NULL_STR, RequestSchema, STR, all, array, null_array, since,
};

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::DescribeConfigs,
        1..=4,
        4,
        &[
            all(array(&FieldType::Struct(&[
                all(I8),               // resource type
                all(STR),              // resource name
                all(null_array(&STR)), // keys
            ]))),
            all(BOOL),      // include synonyms
            since(3, BOOL), // include documentation
        ],
    ),
    RequestSchema::new(
        ApiKey::AlterConfigs,
        0..=2,
        2,
        &[
            all(array(&FieldType::Struct(&[
                all(I8),  // resource type
                all(STR), // resource name
                all(array(&FieldType::Struct(&[
                    all(STR),      // name
                    all(NULL_STR), // value
                ]))),
            ]))),
            all(BOOL), // validate only
        ],
    ),
    RequestSchema::new(
        ApiKey::IncrementalAlterConfigs,
        0..=1,
        1,
        &[
            all(array(&FieldType::Struct(&[
                all(I8),  // resource type
                all(STR), // resource name
                all(array(&FieldType::Struct(&[
                    all(STR),      // name
                    all(I8),       // operation
                    all(NULL_STR), // value
                ]))),
            ]))),
            all(BOOL), // validate only
        ],
    ),
];
