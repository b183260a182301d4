"""Gives each test what its markers name, or skips it."""

import os

import pytest

from support import java


def pytest_runtest_setup(item: pytest.Item) -> None:
    markers = {marker.name for marker in item.iter_markers()}
    if "root" in markers and os.geteuid() != 0:
        (pytest.fail if "STRICT_TESTS" in os.environ else pytest.skip)("needs root")
    if "release" in markers and "OTTLA_LAST_RELEASE_BIN" not in os.environ:
        pytest.skip("needs OTTLA_LAST_RELEASE_BIN")
    if "isolated" in markers and "SYSTEM_TESTS_ISOLATED" not in os.environ:
        pytest.skip("needs tests/system/run.sh --isolated")
    if "kafka" in markers:
        # For java_tools.
        os.environ["KAFKA_JARS"] = str(java.client_jars())
