"""The differences from a real Kafka that are meant: a pattern of `case: path`, and why.

docs/differences-from-kafka.md has what a user may notice. Both lists are kept true by compare_with_kafka.py: it fails on a
difference that is not here, and on a line here that nothing meets any more.
"""

_STRICT = "an unknown key is an error that names the nearest known one"
_TWICE = "what stands in a request twice is answered twice; Kafka answers once"
_NO_SUCH_KEY = "a key that only one of the two has"
_NO_CODE = "Kafka fails with UNKNOWN_SERVER_ERROR, or not at all; here a code says what is wrong"
_TEXT = "the texts for people are our own"
_LOG_START = "a refused batch is not told the log's start"
_BATCH_CODE = "bytes that are no batch: CORRUPT_MESSAGE and INVALID_RECORD are drawn apart elsewhere"
_DEFAULTS = "defaults that differ on purpose"
_OTHER_NODE = "nodes, folders, roles and listeners of two different clusters"
_IN_FILE = "set in the file of one of them"
_HIDDEN = "Kafka hides some defaults"
_MISTAKE = "such a value is a mistake, and is rejected"
_LENIENT = "the meaning is clear, and every release has accepted it"
_NO_EFFECT = "the key has no effect here, so only the value's type and minimum are checked"
_USUAL = "stored in the usual spelling, which earlier releases read"
_BROKERS = "(broker|all brokers)"
_FIXED = "this key is not dynamic here, or is where Kafka's is not"

EXPECTED = {
    r"api versions: \.8[3-7] \(only Kafka\)": "only Kafka's brokers call its share coordinator",
    r"api versions: \.7[12] \(only Ottla\)": "Kafka advertises client telemetry only with a plugin",
    r"metadata v[01] of an unknown topic: .*": "created at once, and answered once it can be used",
    r"metadata of neither: .*": _NO_CODE,
    r"create.*: twice in one request: \.topics": _TWICE,
    r"create: (defaults|an assignment): \.topics\[0\]\.configs": _NO_SUCH_KEY,
    r"partitions: a topic twice: \.results": _TWICE,
    r"delete: (twice|name and id of one topic): .*": _TWICE,
    r"offsets of a partition twice: .*": _TWICE + ", and Kafka with INVALID_REQUEST",
    r"delete records: a partition twice: .*": _TWICE,
    r"describe (a topic|after that): .* \(only Ottla\)": _NO_SUCH_KEY,
    r"describe (a topic|after that): .*\.flush\.messages\..*": _DEFAULTS,
    r"describe (a topic|after that): .*\.min\.insync\.replicas\..*": _DEFAULTS,
    r"describe a broker: .* \(only Ottla\)": _NO_SUCH_KEY,
    r"describe a broker: .*\.(broker\.(session|heartbeat)\S*|log\.flush\.interval\.messages)\.\S+": _DEFAULTS,
    r"describe a broker: .*\.min\.insync\.replicas\..*": _DEFAULTS,
    r"describe a broker: .*\.(remote\.log\.storage\.system|follower\.fetch\.last\.tiered\.offset)\.enable\..*": _DEFAULTS,
    r"describe a broker: .*\.broker\.id\.synonyms": "it is an alias of node.id",
    r"describe a broker: .*\.(listeners|advertised\.listeners|process\.roles|controller\.\S+|log\.dirs?)\..*": _OTHER_NODE,
    r"describe a broker: .*\.(inter\.broker\.listener\.name|listener\.security\.protocol\.map)\..*": _OTHER_NODE,
    r"describe a broker: .*\.(auto\.create\.topics\.enable|num\.partitions)\..*": _IN_FILE,
    r"describe a broker: .*\.(offsets\.topic|transaction\.state\.log)\.\S+\.(value|config_source|synonyms)": _IN_FILE,
    r"describe a broker: .*\.group\.consumer\.(assignor\.offload\.enable|(min\.)?assignment\.interval\.ms)\b.*": _IN_FILE,
    r"describe a broker: .*\.read_only": _FIXED,
    r"describe the default of brokers: .*\.min\.insync\.replicas \(only Kafka\)": _DEFAULTS,
    r"alter(, validated only)?: an unknown key of a broker: .*": _STRICT,
    r"alter(, validated only)?: a topic's key of a broker: .*": _STRICT,
    r"alter(, validated only)?: an unknown operation: .*": _NO_CODE,
    r"alter(, validated only)?: another broker: .*": "any broker takes it; Kafka wants that broker itself asked",
    r"alter(, validated only)?: (no|a fraction as the) rate of moves: .*error_code": "INVALID_CONFIG, as for every bad key",
    r"alter(, validated only)?: a read-only key of .*: .*error_code": "INVALID_CONFIG, as for every bad key",
    r"a topic under brokers' dynamic settings: .*synonyms.*": "the same values; the last synonym's name differs",
    r"describe the rate of moves: .*synonyms": _HIDDEN,
    r"values: .*: \.\S+ \(only Ottla\)": _NO_SUCH_KEY + ", or can change at runtime",
    rf"values: (accepted|described) by {_BROKERS}: \.\S+ \(only Kafka\)": _FIXED,
    r"values: keys of (topic: \.flush\.messages|topic: \.min\.insync\.replicas)\.(value|config_source|synonyms).*": _DEFAULTS,
    r"values: keys of all brokers: \.min\.insync\.replicas \(only Kafka\)": _DEFAULTS,
    r"values: keys of group: \.streams\.assignor\.name\.synonyms\[0\]\.name": "there is no group.streams.assignors",
    r"values: keys of broker: \.inter\.broker\.listener\.name\.is_null": _IN_FILE,
    r"values: .* group: \.consumer\.assignment\.interval\.ms\..*": "a consumer group is assigned at once",
    r"values: .*\.control character.*": _MISTAKE,
    r"values: .*\.'(NaN|Infinity)'.*": _MISTAKE,
    rf"values: accepted by {_BROKERS}: \.log\.(flush\.interval\.ms|cleaner\.io\.buffer\.load\.factor)\.-?\d+": _MISTAKE,
    rf"values: accepted by {_BROKERS}: \.message\.max\.bytes\.[01]": "the coordinators could not write",
    rf"values: accepted by {_BROKERS}: \.log\.cleanup\.policy\.(empty|blank)": "only for a topic, or in a file",
    r"values: .*\.(no-break space|'\+0:1').*": _LENIENT,
    r"values: .*\.(cleanup\.policy|match|metrics)\.(first|last) comma( \(only Ottla\))?": _LENIENT,
    rf"values: .* {_BROKERS}: \.log\.cleanup\.policy\.twice.*": "accepted as for a topic, and " + _USUAL,
    rf"values: accepted by {_BROKERS}: \.log\.(local\.retention\.ms|remote\.copy\.lag\.ms)\.-?\d+": _LENIENT,
    rf"values: accepted by {_BROKERS}: \.log\.(cleaner\.threads|retention\.ms)\.0": _LENIENT,
    r"values: accepted by all brokers: \.cordoned\.log\.dirs\.(empty|blank)": _LENIENT,
    rf"values: accepted by {_BROKERS}: \.(\S+\.threads\S*|\S+\.pool\.size|num\.replica\.fetchers)\.\d+": _NO_EFFECT,
    rf"values: .* {_BROKERS}: \.(sasl\.(kerberos|login)\.|metric\.reporters).*": _NO_EFFECT,
    r"values: .* broker: \.unclean\.leader\.election\.enable\..*": "the controller elects, so it is set for all brokers",
    r"values: described by topic: \.retention\.bytes\.'-2'\..*": _USUAL,
    rf"values: described by {_BROKERS}: .*\.suffix d\.(value|synonym\[0\])": _USUAL,
    r"values: described by broker: \.(follower\.fetch\S+|log\.(retention|roll\.jitter)\.ms)\.spaces\.value": (
        "Kafka describes the previous value, although its first synonym has the new one"
    ),
    r"elect everything preferred: .*": "Kafka lists topics of which no partition needed it, empty",
    r"elect an unknown type: .*": "refused for the whole request",
    r"consumer heartbeat: no topics, and no pattern: \.member_epoch": "a join without a subscription bumps the epoch too",
    r"produce: null: ": "Kafka never answers that",
    r"(produce|in version \d+): .*: .*\.log_start_offset": _LOG_START,
    r"(produce|in version \d+): .*: .*\.batch_index_error_message": _TEXT,
    r"produce: (ten bytes|a cut batch|a byte too many|magic 3): .*": _BATCH_CODE,
    r"produce: (an unknown codec|not gzip): .*": _NO_CODE,
    r"produce, compressed elsewhere: LZ4, (linked blocks|no end mark|legacy frame): ": (
        "compressed anew, so that every client can read it; Kafka fails with UNKNOWN_SERVER_ERROR"
    ),
    r"produce: a new producer at sequence 5: .*\.(error_code|base_offset)": "rejected once, so that it cannot overtake an earlier batch",
    r"produce: append time from a client: .*": "refused; Kafka takes it and clears the mark",
    r"(fetch|in version \d+): .*\.aborted_transactions": "null or an empty list, where there are none: clients read them alike",
    r"in version [4-9]: fetch zstd: .*": "UNSUPPORTED_COMPRESSION_TYPE (KIP-110); Kafka 4 sends what they cannot read",
    r"in version 1[0-2]: fetch zstd: .*\.records": "another version of the codec: other sizes",
    r"quorum v\d: .*\.observers": "the broker of the other one is its controller too",
    r"quorum of another (topic|partition): \.nodes": "the controllers are told whatever was asked",
    r"features: an unknown one, in version 0: .*": "told for each feature, as KIP-584 has it",
    r"fetch: a later last epoch: .*": "told where its epoch ends; Kafka says OFFSET_OUT_OF_RANGE",
    r"transaction Ongoing: InitProducerId in (its last|a later) epoch v\d: .*": (
        "an instance that was fenced ends nothing; Kafka has it abort what its successor has open"
    ),
    r"transaction Complete(Commit|Abort): EndTxn (commits|aborts) in its last epoch v5: .*": (
        "fenced; Kafka takes it for a repeat, though the transaction had an epoch of the older protocol"
    ),
    r"transaction CompleteAbort \(KIP-890\): EndTxn commits in its last epoch v5: .*": (
        "PRODUCER_FENCED, as its time was up; Kafka says INVALID_TXN_STATE, as to a client that has a fault"
    ),
    r"transaction Prepare.*: TxnOffsetCommit v4: .*": "COORDINATOR_NOT_AVAILABLE: clients ask again after either code",
    r"transactional produce v\d+: .*\.log_start_offset": _LOG_START,
    r"transactions listed: producers of an unknown topic: .*\.error_message": _TEXT,
}
