"""Cases for compare_with_kafka.py: every configuration key that a side describes, with unusual values.

For each kind of resource, the cases compare the untouched description, which values are accepted, and the form in which an
accepted value is described. Each side lists its own keys, so a key that Kafka adds appears without a change here.
"""

import itertools

from compare_configurations import (
    BROKER,
    DELETE,
    SET,
    TOPIC,
    alter,
    by_name,
    describe_configs,
)

CLIENT_METRICS, GROUP = 16, 32
BOOLEAN, STRING, INT, SHORT, LONG, DOUBLE, LIST = 1, 2, 3, 4, 5, 6, 7
RESOURCES = {
    "topic": (TOPIC, "values"),
    "group": (GROUP, "values"),
    "subscription": (CLIENT_METRICS, "values"),
    "broker": (BROKER, "1"),
    "all brokers": (BROKER, ""),
}
# A valid value for the keys whose default is null or empty, or differs between the sides.
SAMPLES = {
    "consumer.assignment.interval.ms": "0",
    "flush.messages": "1",
    "log.flush.interval.messages": "1",
    "follower.fetch.last.tiered.offset.enable": "true",
    "follower.replication.throttled.replicas": "0:1",
    "leader.replication.throttled.replicas": "0:1",
    "errors.deadletterqueue.topic.name": "letters",
    "streams.rack.aware.assignment.tags": "zone",
    "log.flush.interval.ms": "1000",
    "log.retention.ms": "604800000",
    "log.roll.jitter.ms": "0",
    "log.roll.ms": "604800000",
    "match": "client_id=a",
    "metrics": "org.apache.kafka.",
}
# Valid values whose form differs from that of the default.
OTHER_FORMS = {
    "cleanup.policy": ["compact , delete", "delete,compact,delete", ""],
    "follower.replication.throttled.replicas": ["*", " * ", "*,*", "*,0:1", "0:1, 1:1", "0 : 1", "+0:1", "-1:1", "0:"],
    "share.auto.offset.reset": ["by_duration:PT1H", "by_duration:pt1h", "by_duration: PT1H", "by_duration:-PT1H"],
    "min.cleanable.dirty.ratio": [".25", "1", "0", "-0", "1e-4", "0.001", "0x1p-1", "NaN"],
    "log.cleaner.io.max.bytes.per.second": ["1000000", "10000000", "123456789.5", "Infinity"],
    "metrics": ["*", "a, b", "*,a"],
    "match": ["client_id=a, client_software_name=b", "client_id = a", "CLIENT_ID=a", "client_id="],
    "retention.bytes": ["-2"],
}
LIMITS = ["-9223372036854775808", "-3", "-2", "-1", "0", "1", "2147483647", "2147483648", "9223372036854775808"]
_barriers = itertools.count(1000)


def spellings(key, config):
    """Ways to write a valid value of the key, by name. Not all of them are accepted."""
    kind, value = config["config_type"], SAMPLES.get(key, config["value"])
    if not value:
        return {}
    found = {"spaces": f" {value}\t", "control character": f"{value}\x01", "no-break space": f"{value}\xa0"}
    if kind in (INT, SHORT, LONG, DOUBLE):
        sign, digits = ("-", value[1:]) if value.startswith("-") else ("+", value)
        found |= {"sign and zeroes": f"{sign}00{digits}", "fraction": f"{value}.0", "exponent": f"{value}e0"}
        found |= {"suffix d": f"{value}d", "suffix L": f"{value}L"}
    else:
        found |= {"upper case": value.upper(), "title case": value.title()}
    if kind == LIST:
        found |= {"twice": f"{value}, {value}", "last comma": f"{value},", "first comma": f",{value}"}
    return found | {repr(other): other for other in OTHER_FORMS.get(key, [])}


def described(side, resource):
    return by_name(side.ask(describe_configs((*resource, None))))["results"][0]["configs"]


def changeable(side, resource):
    """The keys that can be set on the resource, with their descriptions."""
    configs = described(side, (BROKER, "1") if resource[0] == BROKER else resource)
    return {key: config for key, config in configs.items() if not config["read_only"] and not config["is_sensitive"]}


def is_accepted(side, resource, changes, validate=False):
    return side.ask(alter((*resource, changes), validate=validate))["responses"][0]["error_code"] == 0


def wait_for_changes(side):
    """Returns when the broker has applied all earlier changes. Kafka describes a topic's change before it has applied
    the brokers' changes of the same batch, so this takes two changes."""
    asked = describe_configs((TOPIC, "barrier", ["segment.jitter.ms"]))
    for value in map(str, itertools.islice(_barriers, 2)):
        assert is_accepted(side, (TOPIC, "barrier"), [("segment.jitter.ms", SET, value)])
        side.ask_until(asked, lambda answer, value=value: answer["results"][0]["configs"][0]["value"] == value)


def accepted_values(side, resource):
    found = {}
    for key, config in changeable(side, resource).items():
        values = spellings(key, config) | {"empty": "", "blank": " "}
        if config["config_type"] in (INT, SHORT, LONG, DOUBLE):
            values |= {limit: limit for limit in LIMITS}
        if config["config_type"] == BOOLEAN:
            values |= {"1": "1", "yes": "yes"}
        found[key] = {name: is_accepted(side, resource, [(key, SET, value)], True) for name, value in values.items()}
    return found


def described_forms(side, resource):
    """Sets each spelling, and reads the value and its first synonym back, also where they are inherited."""
    wanted = {key: spellings(key, config) for key, config in changeable(side, resource).items()}
    found = {key: {} for key in wanted}
    for name in sorted({name for values in wanted.values() for name in values}):
        offered = [key for key, values in wanted.items() if name in values]
        keys = [key for key in offered if is_accepted(side, resource, [(key, SET, wanted[key][name])])]
        wait_for_changes(side)
        own = described(side, resource)
        heirs = described(side, RESOURCES["topic"]).values() if resource[0] == BROKER else []
        for key in keys:
            found[key][name] = {
                "value": own[key]["value"],
                "synonym": [synonym["value"] for synonym in own[key]["synonyms"][:1]],
                "in a topic": [heir["value"] for heir in heirs if key in [s["name"] for s in heir["synonyms"][:1]]],
            }
        # Kafka does not let the cluster-wide minimum be removed.
        removals = [(key, DELETE, None) for key in keys if (key, resource) != ("min.insync.replicas", (BROKER, ""))]
        assert is_accepted(side, resource, removals)
    wait_for_changes(side)
    return found


def prepare(side):
    side.create("values")
    side.create("barrier")


def untouched(side, resource):
    """A broker's values depend on its file, and compare_configurations.py has them. No reason excuses a null here."""
    configs = described(side, resource)
    if resource[0] != BROKER:
        return configs
    fields = ("config_type", "is_sensitive")
    return {key: {"is_null": c["value"] is None} | {field: c[field] for field in fields} for key, c in configs.items()}


def cases():
    """(name, function of a side)."""
    for name, resource in RESOURCES.items():
        yield f"values: keys of {name}", lambda s, r=resource: untouched(s, r)
    for name, resource in RESOURCES.items():
        yield f"values: accepted by {name}", lambda s, r=resource: accepted_values(s, r)
        yield f"values: described by {name}", lambda s, r=resource: described_forms(s, r)
