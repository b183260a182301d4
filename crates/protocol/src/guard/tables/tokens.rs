//! Delegation tokens (KIP-48).

use crate::ApiKey;
use crate::guard::schema::{
    BYTES, FieldType, I64, NULL_STR, RequestSchema, STR, all, array, null_array, since,
};

const PRINCIPAL: FieldType = FieldType::Struct(&[
    all(STR), // type
    all(STR), // name
]);

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::CreateDelegationToken,
        1..=3,
        2,
        &[
            since(3, NULL_STR),     // owner's type
            since(3, NULL_STR),     // owner's name
            all(array(&PRINCIPAL)), // renewers
            all(I64),               // maximum lifetime
        ],
    ),
    RequestSchema::new(
        ApiKey::RenewDelegationToken,
        1..=2,
        2,
        &[
            all(BYTES), // HMAC
            all(I64),   // renewal period
        ],
    ),
    RequestSchema::new(
        ApiKey::ExpireDelegationToken,
        1..=2,
        2,
        &[
            all(BYTES), // HMAC
            all(I64),   // time until expiry
        ],
    ),
    RequestSchema::new(
        ApiKey::DescribeDelegationToken,
        1..=3,
        2,
        &[all(null_array(&PRINCIPAL))], // owners
    ),
];
