"""The kinds of files in a node's directories, and the kinds of damage."""

import re
import shutil

from support.paths import ROOT
from support.segments import flip_bit, stored_batches

PAGE = ROOT / "docs/internals/files-on-disk.md"


def declared(heading):
    """The names in the first column of that section's table. Numbers and ids in them are replaced by `*`."""
    section = PAGE.read_text("utf-8").split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return {name for row in section.splitlines() if row.startswith("|") for name in re.findall("`(.+?)`", row.split("|")[1])}


REPLICA_FILES = declared("A replica")
BROKER_FILES = declared("A log directory")
CONTROLLER_FILES = declared("A controller's directory") | {f"__cluster_metadata-0/{kind}" for kind in declared("The metadata log")}
# Files that are being written or removed. No start reads them.
TEMPORARY = re.compile(r"\.(tmp|deleted|cleaned|swap|generating)$")

DAMAGE = ("flipped", "truncated", "emptied", "removed", "older")
# A random bit would rarely hit the fields of a batch header that the checksum does not cover.
HEADER_FIELDS = {"flipped-offset": range(5, 8), "flipped-length": range(10, 12), "flipped-epoch": range(15, 16)}


def files_by_kind(directory, known, excluded=()):
    """The files below a directory, without its `excluded` subdirectories. Each kind's files are sorted by name."""
    found = {}
    entries = [entry for entry in directory.iterdir() if entry.name not in excluded]
    for path in sorted(path for entry in entries for path in (entry, *entry.rglob("*")) if path.is_file()):
        if not TEMPORARY.search(path.name):
            kind = re.sub(r"\b[0-9a-fA-F]{8}[0-9a-fA-F-]*\b", "*", str(path.relative_to(directory)))
            if kind not in known:
                raise LookupError(f"{path} is of the unknown kind {kind}; add it to {PAGE}")
            found.setdefault(kind, []).append(path)
    return found


def damage_kinds(file_kind):
    return (*DAMAGE, *HEADER_FIELDS) if file_kind.endswith("*.log") else DAMAGE


def apply_damage(path, damage, older_copy, chance):
    """Describes what was done. Returns None if the damage would not change this file."""
    content = path.read_bytes()
    # Preallocated files end in zeroes, where damage has no effect.
    used = len(content.rstrip(b"\0")) or len(content)
    if damage == "removed":
        path.unlink()
        return f"removed {path.name}"
    if damage == "older":
        if not older_copy.exists() or older_copy.read_bytes() == content:
            return None
        shutil.copyfile(older_copy, path)
        return f"restored an older {path.name}"
    if not used:
        return None
    if damage in ("truncated", "emptied"):
        size = chance.randrange(used) if damage == "truncated" else 0
        with open(path, "r+b") as file:
            file.truncate(size)
        return f"truncated {path.name} from {used} to {size} bytes"
    position, bit = chance.randrange(used), chance.randrange(8)
    if damage in HEADER_FIELDS:
        if not (batches := stored_batches(path)):
            return None
        position = chance.choice(batches).position + chance.choice(HEADER_FIELDS[damage])
    flip_bit(path, position, 1 << bit)
    return f"flipped bit {bit} of byte {position} in {path.name}"
