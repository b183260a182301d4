"""Makes copies of the binary with a bug, so that the product needs no way to inject a panic.

This needs nm, and a development build for x86-64 Linux, whose functions are not inlined. If the other nodes run a release
build, DEVELOPMENT_BIN names the development build.
"""

import functools
import os
import re
import shutil
import struct
import subprocess
from pathlib import Path

MESSAGE = "attempt to divide by zero"
_PANIC_FUNCTION = "panic_const::panic_const_div_by_zero"
# The panic function takes a source location. These instructions build an empty one in unused stack, and begin the jump:
# lea rdi, [rsp-65536]; mov [rdi], rdi; xor eax, eax; mov [rdi+8], rax; mov [rdi+16], rax; jmp
_CODE = bytes.fromhex("488dbc240000ffff 48893f 31c0 48894708 48894710 e9")
_PATCH_BYTES = len(_CODE) + 4
_LOADED_SEGMENT = 1


@functools.cache
def _functions(binary: str) -> list[tuple[int, int, str]]:
    """The address, size and name of each function."""
    listing = subprocess.run(["nm", "--demangle", "--print-size", "--no-sort", binary], capture_output=True, text=True, check=True)
    rows = (line.split(" ", 3) for line in listing.stdout.splitlines())
    return [(int(row[0], 16), int(row[1], 16), row[3]) for row in rows if len(row) == 4 and row[2] in ("t", "T")]


def _path(name: str) -> str:
    """Turns `<a::B<C>>::d::<E>::{closure#0}` into `a::B::d::{{closure}}`."""
    kept, depth = "", 0
    for part in re.split(r"((?:::)?<|(?<!-)>)", name):
        if part in ("<", "::<"):
            # At the start, a bracket encloses the type of a method.
            depth += bool(kept)
        elif part == ">":
            depth = max(depth - 1, 0)
        elif depth == 0:
            kept += part
    return re.sub(r"\{closure#\d+\}", "{{closure}}", kept)


def _file_offset(elf_header: bytes, address: int) -> int:
    table, entry_bytes, entries = struct.unpack_from("<Q14xHH", elf_header, 32)
    for index in range(entries):
        kind, offset, start, size = struct.unpack_from("<I4xQQ8xQ", elf_header, table + index * entry_bytes)
        if kind == _LOADED_SEGMENT and start <= address < start + size:
            return int(address - start + offset)
    raise ValueError(f"no segment holds the address {address:#x}")


def with_panic_in(binary: str, function: str, folder: Path) -> str:
    """Returns a copy of `binary` in which every function whose name ends with `function` panics with MESSAGE."""
    binary = os.environ.get("DEVELOPMENT_BIN", binary)
    panic = next(address for address, _, name in _functions(binary) if name.endswith(_PANIC_FUNCTION))
    word = function.removesuffix("::{{closure}}").rpartition("::")[2]
    targets = [
        address
        for address, size, name in _functions(binary)
        if size >= _PATCH_BYTES and word in name and _path(name).endswith(function)
    ]
    assert targets, f"{binary} has no function {function}; use a development build"
    copy = folder / "ottla-with-bug"
    shutil.copy(binary, copy)
    with copy.open("r+b") as file:
        header = file.read(4096)
        for address in targets:
            file.seek(_file_offset(header, address))
            file.write(_CODE + struct.pack("<i", panic - address - _PATCH_BYTES))
    return str(copy)
