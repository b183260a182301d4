//! The schemas of the responses that the client reads.
//!
//! This table also decides which versions the client sends. The ranges that mirror links need begin with a version that
//! Kafka 3.0 supports.

use std::ops::RangeInclusive;

use kafka_protocol::messages::ApiKey;
use protocol::guard::schema::{
    BOOL, BYTES, FieldType, FieldType::Struct, I8, I16, I32, I32S, I64, NULL_BYTES, NULL_STR, STR, STRS,
    SchemaField, UUID, all, array, null_array, since, tagged, until,
};

/// The fields of a response, and the versions of its API that the client supports.
#[derive(Debug)]
pub(super) struct ResponseSchema {
    pub(super) api: ApiKey,
    pub(super) versions: RangeInclusive<i16>,
    pub(super) fields: &'static [SchemaField],
}

impl ResponseSchema {
    const fn new(api: ApiKey, versions: RangeInclusive<i16>, fields: &'static [SchemaField]) -> Self {
        Self {
            api,
            versions,
            fields,
        }
    }

    pub(super) fn find(api_key: i16) -> Option<&'static Self> {
        SCHEMAS.iter().find(|schema| schema.api as i16 == api_key)
    }

    /// Whether the body has compact lengths and tagged fields (KIP-482).
    pub(super) fn is_flexible(&self) -> bool {
        self.api != ApiKey::SaslHandshake
    }
}

const THROTTLE_TIME: SchemaField = all(I32);
const ERROR_CODE: SchemaField = all(I16);
const ERROR_MESSAGE: SchemaField = all(NULL_STR);
/// Node id, host, port and rack.
const BROKER: FieldType = Struct(&[all(I32), all(STR), all(I32), all(NULL_STR)]);
/// A feature's name and two levels.
const FEATURE: FieldType = Struct(&[all(STR), all(I16), all(I16)]);
/// Topic id, topic name and partitions, for each topic.
const ASSIGNMENT: FieldType = Struct(&[all(array(&Struct(&[all(UUID), all(STR), all(I32S)])))]);
/// A leader's id and epoch.
const CURRENT_LEADER: SchemaField = all(Struct(&[all(I32), all(I32)]));
/// The response to a change of a delegation token's expiry time.
const TOKEN_EXPIRY: &[SchemaField] = &[ERROR_CODE, all(I64), THROTTLE_TIME];

pub(super) const SCHEMAS: &[ResponseSchema] = &[
    ResponseSchema::new(
        ApiKey::ApiVersions,
        3..=3,
        &[
            ERROR_CODE,
            all(array(&Struct(&[all(I16), all(I16), all(I16)]))), // API key, lowest and highest version
            THROTTLE_TIME,
            tagged(0, 3, array(&FEATURE)), // supported features
            tagged(1, 3, I64),             // finalized features epoch
            tagged(2, 3, array(&FEATURE)), // finalized features
            tagged(3, 3, BOOL),            // ZooKeeper migration ready
        ],
    ),
    ResponseSchema::new(ApiKey::SaslHandshake, 1..=1, &[ERROR_CODE, all(STRS)]),
    ResponseSchema::new(
        ApiKey::SaslAuthenticate,
        2..=2,
        &[
            ERROR_CODE,
            ERROR_MESSAGE,
            all(BYTES), // token
            all(I64),   // session lifetime
        ],
    ),
    ResponseSchema::new(
        ApiKey::Metadata,
        10..=12,
        &[
            THROTTLE_TIME,
            all(array(&BROKER)),
            all(NULL_STR), // cluster id
            all(I32),      // controller id
            all(array(&Struct(&[
                ERROR_CODE,
                all(NULL_STR), // topic name
                all(UUID),     // topic id
                all(BOOL),     // is internal
                all(array(&Struct(&[
                    ERROR_CODE,
                    all(I32),  // partition
                    all(I32),  // leader
                    all(I32),  // leader epoch
                    all(I32S), // replicas
                    all(I32S), // ISR
                    all(I32S), // offline replicas
                ]))),
                all(I32), // authorized operations
            ]))),
            until(10, I32), // authorized operations
        ],
    ),
    ResponseSchema::new(
        ApiKey::ListPartitionReassignments,
        0..=0,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            ERROR_MESSAGE,
            all(array(&Struct(&[
                all(STR),
                // Index, all replicas, and those that are being added and removed.
                all(array(&Struct(&[all(I32), all(I32S), all(I32S), all(I32S)]))),
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeConfigs,
        4..=4,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                ERROR_CODE,
                ERROR_MESSAGE,
                all(I8),  // resource type
                all(STR), // resource name
                all(array(&Struct(&[
                    all(STR),                                                 // name
                    all(NULL_STR),                                            // value
                    all(BOOL),                                                // read only
                    all(I8),                                                  // source
                    all(BOOL),                                                // is sensitive
                    all(array(&Struct(&[all(STR), all(NULL_STR), all(I8)]))), // synonyms
                    all(I8),                                                  // type
                    all(NULL_STR),                                            // documentation
                ]))),
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::ListConfigResources,
        1..=1,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            all(array(&Struct(&[all(STR), all(I8)]))), // resource name and type
        ],
    ),
    ResponseSchema::new(
        ApiKey::ListOffsets,
        6..=7,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                all(STR), // topic
                all(array(&Struct(&[
                    all(I32), // partition
                    ERROR_CODE,
                    all(I64), // timestamp
                    all(I64), // offset
                    all(I32), // leader epoch
                ]))),
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::InitProducerId,
        4..=4,
        &[THROTTLE_TIME, ERROR_CODE, all(I64), all(I16)],
    ),
    ResponseSchema::new(
        ApiKey::Produce,
        9..=9,
        &[
            all(array(&Struct(&[
                all(STR),
                all(array(&Struct(&[
                    all(I32), // index
                    ERROR_CODE,
                    all(I64),                                        // base offset
                    all(I64),                                        // append time
                    all(I64),                                        // log start offset
                    all(array(&Struct(&[all(I32), all(NULL_STR)]))), // errors of records
                    ERROR_MESSAGE,
                ]))),
            ]))),
            THROTTLE_TIME,
        ],
    ),
    ResponseSchema::new(
        ApiKey::DeleteRecords,
        2..=2,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                all(STR),                                               // topic
                all(array(&Struct(&[all(I32), all(I64), ERROR_CODE]))), // partition, log start offset
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::Fetch,
        12..=16,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            all(I32), // session id
            all(array(&Struct(&[
                until(12, STR),  // topic name
                since(13, UUID), // topic id
                all(array(&Struct(&[
                    all(I32), // partition
                    ERROR_CODE,
                    all(I64),                                        // high watermark
                    all(I64),                                        // last stable offset
                    all(I64),                                        // log start offset
                    all(null_array(&Struct(&[all(I64), all(I64)]))), // aborted transactions
                    all(I32),                                        // preferred read replica
                    all(NULL_BYTES),                                 // records
                    tagged(0, 12, Struct(&[all(I32), all(I64)])),    // diverging epoch
                    tagged(1, 12, Struct(&[all(I32), all(I32)])),    // current leader
                    tagged(2, 12, Struct(&[all(I64), all(I32)])),    // snapshot id
                ]))),
            ]))),
            tagged(0, 16, array(&BROKER)),
        ],
    ),
    ResponseSchema::new(
        ApiKey::FindCoordinator,
        4..=4,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                all(STR), // key
                all(I32), // node id
                all(STR), // host
                all(I32), // port
                ERROR_CODE,
                ERROR_MESSAGE,
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::ListGroups,
        4..=5,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            all(array(&Struct(&[
                all(STR),      // group id
                all(STR),      // protocol type
                all(STR),      // state
                since(5, STR), // group type
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeGroups,
        5..=5,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                ERROR_CODE,
                all(STR), // group id
                all(STR), // state
                all(STR), // protocol type
                all(STR), // protocol
                all(array(&Struct(&[
                    all(STR),      // member id
                    all(NULL_STR), // instance id
                    all(STR),      // client id
                    all(STR),      // client host
                    all(BYTES),    // metadata
                    all(BYTES),    // assignment
                ]))),
                all(I32), // authorized operations
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::ConsumerGroupDescribe,
        0..=0,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                ERROR_CODE,
                ERROR_MESSAGE,
                all(STR), // group id
                all(STR), // state
                all(I32), // group epoch
                all(I32), // assignment epoch
                all(STR), // assignor
                all(array(&Struct(&[
                    all(STR),        // member id
                    all(NULL_STR),   // instance id
                    all(NULL_STR),   // rack
                    all(I32),        // member epoch
                    all(STR),        // client id
                    all(STR),        // client host
                    all(STRS),       // subscribed topics
                    all(NULL_STR),   // subscribed pattern
                    all(ASSIGNMENT), // current
                    all(ASSIGNMENT), // target
                ]))),
                all(I32), // authorized operations
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeShareGroupOffsets,
        0..=1,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                all(STR), // group id
                all(array(&Struct(&[
                    all(STR),  // topic
                    all(UUID), // topic id
                    all(array(&Struct(&[
                        all(I32),      // partition
                        all(I64),      // start offset
                        all(I32),      // leader epoch
                        since(1, I64), // lag
                        ERROR_CODE,
                        ERROR_MESSAGE,
                    ]))),
                ]))),
                ERROR_CODE,
                ERROR_MESSAGE,
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::OffsetFetch,
        8..=9,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                all(STR), // group id
                all(array(&Struct(&[
                    all(STR), // topic
                    all(array(&Struct(&[
                        all(I32),      // partition
                        all(I64),      // offset
                        all(I32),      // leader epoch
                        all(NULL_STR), // metadata
                        ERROR_CODE,
                    ]))),
                ]))),
                ERROR_CODE,
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::ListTransactions,
        0..=0,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            all(STRS),                                            // unknown state filters
            all(array(&Struct(&[all(STR), all(I64), all(STR)]))), // transactional id, producer id, state
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeTransactions,
        0..=0,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                ERROR_CODE,
                all(STR),                                    // transactional id
                all(STR),                                    // state
                all(I32),                                    // timeout
                all(I64),                                    // start time
                all(I64),                                    // producer id
                all(I16),                                    // producer epoch
                all(array(&Struct(&[all(STR), all(I32S)]))), // partitions
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeProducers,
        0..=0,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[
                all(STR), // topic
                all(array(&Struct(&[
                    all(I32), // partition
                    ERROR_CODE,
                    ERROR_MESSAGE,
                    all(array(&Struct(&[
                        all(I64), // producer id
                        all(I32), // producer epoch
                        all(I32), // last sequence
                        all(I64), // last timestamp
                        all(I32), // coordinator epoch
                        all(I64), // start of the open transaction
                    ]))),
                ]))),
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeAcls,
        2..=3,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            ERROR_MESSAGE,
            all(array(&Struct(&[
                all(I8),                                                      // resource type
                all(STR),                                                     // resource name
                all(I8),                                                      // pattern type
                all(array(&Struct(&[all(STR), all(STR), all(I8), all(I8)]))), // principal, host, operation, permission
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeClientQuotas,
        1..=1,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            ERROR_MESSAGE,
            all(null_array(&Struct(&[
                all(array(&Struct(&[all(STR), all(NULL_STR)]))), // entity types and names
                all(array(&Struct(&[all(STR), all(FieldType::Fixed(8))]))), // keys and values
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeUserScramCredentials,
        0..=0,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            ERROR_MESSAGE,
            all(array(&Struct(&[
                all(STR), // user
                ERROR_CODE,
                ERROR_MESSAGE,
                all(array(&Struct(&[all(I8), all(I32)]))), // mechanisms and iterations
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeLogDirs,
        2..=4,
        &[
            THROTTLE_TIME,
            since(3, I16), // error code
            all(array(&Struct(&[
                ERROR_CODE,
                all(STR), // path
                all(array(&Struct(&[
                    all(STR),                                                        // topic
                    all(array(&Struct(&[all(I32), all(I64), all(I64), all(BOOL)]))), // partition, size, lag, is future
                ]))),
                since(4, I64), // total bytes
                since(4, I64), // usable bytes
            ]))),
        ],
    ),
    ResponseSchema::new(
        ApiKey::IncrementalAlterConfigs,
        1..=1,
        &[
            THROTTLE_TIME,
            all(array(&Struct(&[ERROR_CODE, ERROR_MESSAGE, all(I8), all(STR)]))), // resource type and name
        ],
    ),
    ResponseSchema::new(
        ApiKey::CreateDelegationToken,
        3..=3,
        &[
            ERROR_CODE,
            all(STR),   // owner's type
            all(STR),   // owner's name
            all(STR),   // requester's type
            all(STR),   // requester's name
            all(I64),   // issue time
            all(I64),   // expiry time
            all(I64),   // end of the lifetime
            all(STR),   // token id
            all(BYTES), // HMAC
            THROTTLE_TIME,
        ],
    ),
    ResponseSchema::new(
        ApiKey::DescribeDelegationToken,
        3..=3,
        &[
            ERROR_CODE,
            all(array(&Struct(&[
                all(STR),                                   // owner's type
                all(STR),                                   // owner's name
                all(STR),                                   // requester's type
                all(STR),                                   // requester's name
                all(I64),                                   // issue time
                all(I64),                                   // expiry time
                all(I64),                                   // end of the lifetime
                all(STR),                                   // token id
                all(BYTES),                                 // HMAC
                all(array(&Struct(&[all(STR), all(STR)]))), // renewers
            ]))),
            THROTTLE_TIME,
        ],
    ),
    ResponseSchema::new(ApiKey::RenewDelegationToken, 2..=2, TOKEN_EXPIRY),
    ResponseSchema::new(ApiKey::ExpireDelegationToken, 2..=2, TOKEN_EXPIRY),
    ResponseSchema::new(
        ApiKey::ShareGroupHeartbeat,
        1..=1,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            ERROR_MESSAGE,
            all(NULL_STR), // member id
            all(I32),      // member epoch
            all(I32),      // heartbeat interval
            all(FieldType::OptionalStruct(&[all(array(&Struct(&[
                all(UUID), // topic id
                all(I32S), // assigned partitions
            ])))])),
        ],
    ),
    ResponseSchema::new(
        ApiKey::ShareFetch,
        2..=2,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            ERROR_MESSAGE,
            all(I32), // lock duration
            all(array(&Struct(&[
                all(UUID), // topic id
                all(array(&Struct(&[
                    all(I32), // partition
                    ERROR_CODE,
                    ERROR_MESSAGE,
                    ERROR_CODE, // of the acknowledgement
                    ERROR_MESSAGE,
                    CURRENT_LEADER,
                    all(BYTES),                                           // records
                    all(array(&Struct(&[all(I64), all(I64), all(I16)]))), // acquired offsets, delivery count
                ]))),
            ]))),
            all(array(&BROKER)),
        ],
    ),
    ResponseSchema::new(
        ApiKey::ShareAcknowledge,
        2..=2,
        &[
            THROTTLE_TIME,
            ERROR_CODE,
            ERROR_MESSAGE,
            all(I32), // lock duration
            all(array(&Struct(&[
                all(UUID), // topic id
                all(array(&Struct(&[
                    all(I32), // partition
                    ERROR_CODE,
                    ERROR_MESSAGE,
                    CURRENT_LEADER,
                ]))),
            ]))),
            all(array(&BROKER)),
        ],
    ),
];
