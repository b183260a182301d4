//! Access control: DescribeAcls, CreateAcls, DeleteAcls.

use crate::ApiKey;
use crate::guard::schema::{FieldType, I8, NULL_STR, RequestSchema, STR, all, array};

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::DescribeAcls,
        1..=3,
        2,
        &[
            all(I8),       // resource type
            all(NULL_STR), // resource name
            all(I8),       // pattern type
            all(NULL_STR), // principal
            all(NULL_STR), // host
            all(I8),       // operation
            all(I8),       // permission
        ],
    ),
    RequestSchema::new(
        ApiKey::CreateAcls,
        1..=3,
        2,
        &[all(array(&FieldType::Struct(&[
            all(I8),  // resource type
            all(STR), // resource name
            all(I8),  // pattern type
            all(STR), // principal
            all(STR), // host
            all(I8),  // operation
            all(I8),  // permission
        ])))],
    ),
    RequestSchema::new(
        ApiKey::DeleteAcls,
        1..=3,
        2,
        &[all(array(&FieldType::Struct(&[
            all(I8),       // resource type
            all(NULL_STR), // resource name
            all(I8),       // pattern type
            all(NULL_STR), // principal
            all(NULL_STR), // host
            all(I8),       // operation
            all(I8),       // permission
        ])))],
    ),
];
