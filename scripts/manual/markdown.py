"""Turns help texts into Markdown."""

import re
from collections.abc import Iterable, Sequence


def inline(text: str) -> str:
    """Joins the lines of a text, and escapes the markup outside its code spans."""
    parts = " ".join(text.split()).split("`")
    parts[::2] = [re.sub(r"[\\<*]|(?<![^\W_])_", r"\\\g<0>", part) for part in parts[::2]]
    return "`".join(parts)


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [headings, ["---"] * len(headings), *rows]
    return "\n".join("| " + " | ".join(inline(cell).replace("|", r"\|") for cell in line) + " |" for line in lines)
