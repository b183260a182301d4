"""Prints the files that contain a text, as they are or decompressed: `search_files.py FOLDER TEXT`. It needs the engines' environment."""

import contextlib
import sys
from pathlib import Path

from pyarrow import parquet
from pyiceberg.avro.file import AvroFile
from pyiceberg.io.pyarrow import PyArrowFileIO


def contents(path):
    stored = path.read_bytes()
    yield stored.decode("latin-1")
    if stored.startswith(b"PAR1"):
        # A thread of pyarrow that still runs at the exit aborts the process.
        yield repr(parquet.ParquetFile(path, pre_buffer=False).read(use_threads=False).to_pylist())
    elif stored.startswith(b"Obj\1"):
        with AvroFile(PyArrowFileIO().new_input(str(path))) as entries:
            yield repr(list(entries))


def main(folder, text):
    for path in filter(Path.is_file, Path(folder).rglob("*")):
        # The writer may delete a file meanwhile.
        with contextlib.suppress(FileNotFoundError):
            if any(text in part for part in contents(path)):
                print(path)


if __name__ == "__main__":
    main(*sys.argv[1:])
