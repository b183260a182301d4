"""The examples in the chart's README. A test names its examples at import, so that an untested one is noticed."""

import re

import yaml

from commands import Json
from release import CHART

_BLOCKS = {
    (section.partition("\n")[0], index): text
    for section in re.split(r"^#+ ", (CHART / "README.md").read_text(), flags=re.MULTILINE)
    for index, text in enumerate(re.findall(r"```\w*\n(.*?)```", section, re.DOTALL))
}
unused = set(_BLOCKS)


def script(heading: str, index: int = 0) -> str:
    unused.discard((heading, index))
    return _BLOCKS[heading, index]


def values(heading: str, index: int = 0) -> Json:
    return yaml.safe_load(script(heading, index))
