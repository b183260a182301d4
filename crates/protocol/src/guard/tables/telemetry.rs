//! Client telemetry (KIP-714).

use crate::ApiKey;
use crate::guard::schema::{BOOL, BYTES, I8, I32, RequestSchema, UUID, all};

pub(super) const APIS: &[RequestSchema] = &[
    RequestSchema::new(
        ApiKey::GetTelemetrySubscriptions,
        0..=0,
        0,
        &[all(UUID)], // client instance id
    ),
    RequestSchema::new(
        ApiKey::PushTelemetry,
        0..=0,
        0,
        &[
            all(UUID),  // client instance id
            all(I32),   // subscription id
            all(BOOL),  // terminating
            all(I8),    // compression type
            all(BYTES), // metrics
        ],
    ),
];
