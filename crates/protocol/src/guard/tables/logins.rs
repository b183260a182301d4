//! SASL authentication, SCRAM credentials and client quotas.

use kafka_protocol::messages::ApiKey;

use crate::guard::schema::{
    Api, BOOL, BYTES, I8, I32, I64, Kind, NEVER, NULL_STR, STR, all, array, null_array,
};

pub(super) const APIS: &[Api] = &[
    Api::new(
        ApiKey::SaslHandshake,
        0..=1,
        NEVER,
        &[all(STR)], // mechanism
    ),
    Api::new(
        ApiKey::SaslAuthenticate,
        0..=2,
        2,
        &[all(BYTES)], // the mechanism's own message
    ),
    Api::new(
        ApiKey::DescribeUserScramCredentials,
        0..=0,
        0,
        &[all(null_array(&Kind::Struct(&[all(STR)])))], // users
    ),
    Api::new(
        ApiKey::AlterUserScramCredentials,
        0..=0,
        0,
        &[
            all(array(&Kind::Struct(&[
                all(STR), // user
                all(I8),  // mechanism
            ]))),
            all(array(&Kind::Struct(&[
                all(STR),   // user
                all(I8),    // mechanism
                all(I32),   // iterations
                all(BYTES), // salt
                all(BYTES), // salted password
            ]))),
        ],
    ),
    Api::new(
        ApiKey::DescribeClientQuotas,
        0..=1,
        1,
        &[
            all(array(&Kind::Struct(&[
                all(STR),      // entity type
                all(I8),       // match type
                all(NULL_STR), // entity name
            ]))),
            all(BOOL), // strict
        ],
    ),
    Api::new(
        ApiKey::AlterClientQuotas,
        0..=1,
        1,
        &[
            all(array(&Kind::Struct(&[
                all(array(&Kind::Struct(&[
                    all(STR),      // entity type
                    all(NULL_STR), // entity name
                ]))),
                all(array(&Kind::Struct(&[
                    all(STR),  // key
                    all(I64),  // value
                    all(BOOL), // remove
                ]))),
            ]))),
            all(BOOL), // validate only
        ],
    ),
];
