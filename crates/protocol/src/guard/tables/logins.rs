//! SASL authentication, SCRAM credentials and client quotas.

use crate::ApiKey;
use crate::guard::schema::{
    BOOL, BYTES, FieldType, I8, I32, I64, NEVER, NULL_STR, RequestSchema, STR, all, array, null_array,
};

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::SaslHandshake,
        0..=1,
        NEVER,
        &[all(STR)], // mechanism
    ),
    RequestSchema::new(
        ApiKey::SaslAuthenticate,
        0..=2,
        2,
        &[all(BYTES)], // the mechanism's own message
    ),
    RequestSchema::new(
        ApiKey::DescribeUserScramCredentials,
        0..=0,
        0,
        &[all(null_array(&FieldType::Struct(&[all(STR)])))], // users
    ),
    RequestSchema::new(
        ApiKey::AlterUserScramCredentials,
        0..=0,
        0,
        &[
            all(array(&FieldType::Struct(&[
                all(STR), // user
                all(I8),  // mechanism
            ]))),
            all(array(&FieldType::Struct(&[
                all(STR),   // user
                all(I8),    // mechanism
                all(I32),   // iterations
                all(BYTES), // salt
                all(BYTES), // salted password
            ]))),
        ],
    ),
    RequestSchema::new(
        ApiKey::DescribeClientQuotas,
        0..=1,
        1,
        &[
            all(array(&FieldType::Struct(&[
                all(STR),      // entity type
                all(I8),       // match type
                all(NULL_STR), // entity name
            ]))),
            all(BOOL), // strict
        ],
    ),
    RequestSchema::new(
        ApiKey::AlterClientQuotas,
        0..=1,
        1,
        &[
            all(array(&FieldType::Struct(&[
                all(array(&FieldType::Struct(&[
                    all(STR),      // entity type
                    all(NULL_STR), // entity name
                ]))),
                all(array(&FieldType::Struct(&[
                    all(STR),  // key
                    all(I64),  // value
                    all(BOOL), // remove
                ]))),
            ]))),
            all(BOOL), // validate only
        ],
    ),
];
