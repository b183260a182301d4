"""Gives each test what its markers name, or skips it."""

import os

import pytest

from support import java


def pytest_runtest_setup(item: pytest.Item) -> None:
    markers = {marker.name for marker in item.iter_markers()}
    if "root" in markers and os.geteuid() != 0:
        (pytest.fail if "STRICT_TESTS" in os.environ else pytest.skip)("needs root")
    if release := item.get_closest_marker("release"):
        (variable,) = release.args or ("OTTLA_RELEASED_BIN",)
        if variable not in os.environ:
            pytest.skip(f"needs {variable}")
    if "isolated" in markers and "SYSTEM_TESTS_ISOLATED" not in os.environ:
        pytest.skip("needs tests/system/run.sh --isolated")
    if "kafka" in markers:
        # For java_tools.
        os.environ["KAFKA_JARS"] = str(java.client_jars())
