"""Prints Ottla's API versions and feature levels beside those of a real Kafka.

Fails if Kafka offers its clients an API or version that Ottla lacks.
"""

import pytest
from kafka.protocol.metadata import ApiVersionsRequest

from support import java, wire
from support.paths import ROOT
from support.site import Kafka, Site

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

# Only Kafka's brokers call these, on its share coordinator.
SHARE_STATE_APIS = {
    83: "InitializeShareGroupState",
    84: "ReadShareGroupState",
    85: "WriteShareGroupState",
    86: "DeleteShareGroupState",
    87: "ReadShareGroupStateSummary",
}


def advertised(bootstrap: str) -> tuple[dict[int, range], dict[str, int]]:
    """A broker's versions by API key, and its finalized feature levels."""
    response = wire.send(bootstrap, ApiVersionsRequest(version=4, client_software_name="x", client_software_version="1"))
    versions = {api.api_key: range(api.min_version, api.max_version + 1) for api in response.api_keys}
    return versions, {feature.name: feature.max_version_level for feature in response.finalized_features}


def api_names() -> dict[int, str]:
    rows = (line.split("|") for line in (ROOT / "docs/protocol-support.md").read_text().splitlines())
    return {int(row[2]): row[1].strip() for row in rows if len(row) > 2 and row[2].strip().isdigit()} | SHARE_STATE_APIS


def shown(versions: range) -> str:
    return f"{versions[0]}-{versions[-1]}" if versions else "-"


def test_ottla_has_every_version_that_kafka_offers_its_clients() -> None:
    with Kafka(f"{java.client_jars()}/*") as kafka, Site() as ottla:
        theirs, their_features = advertised(kafka.address)
        ours, our_features = advertised(ottla.address)

    names, identical, missing = api_names(), 0, 0
    print(f"{'API':<44}{'Kafka':<8}Ottla")
    for key in sorted(theirs.keys() | ours.keys()):
        their, our = theirs.get(key, range(0)), ours.get(key, range(0))
        if their == our:
            identical += 1
            note = ""
        elif key in SHARE_STATE_APIS:
            note = "only between Kafka's brokers"
        elif set(their) <= set(our):
            note = "Ottla has more"
        else:
            missing += 1
            note = "MISSING"
        print(f"{key:>2} {names.get(key, '?'):<41}{shown(their):<8}{shown(our):<8}{note}".rstrip())
    print(f"\n{'Feature':<44}{'Kafka':<8}Ottla")
    for name in sorted(their_features.keys() | our_features.keys()):
        print(f"{name:<44}{their_features.get(name, '-'):<8}{our_features.get(name, '-')}")
    print(f"\nKafka advertises {len(theirs)} APIs and Ottla {len(ours)}: {identical} identical, {missing} missing")
    assert identical and not missing
