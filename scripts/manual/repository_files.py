"""An mdBook preprocessor that keeps links from docs/ into the rest of the repository working in the book.

Each linked file becomes a chapter. Links from those files to further ones become plain paths.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

CODE_OR_LINK = re.compile(r"```.*?```|`[^`]*`|!?\[(?P<text>[^\[\]]*)\]\((?P<file>[^)\s#:]+)(?P<anchor>#[^)\s]*)?\)", re.DOTALL)
ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"


def chapters(items: list[Any]) -> Iterator[dict[str, Any]]:
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def linked_files(source: Path, text: str) -> set[Path]:
    return {(source.parent / link["file"]).resolve() for link in CODE_OR_LINK.finditer(text) if link["file"]}


def book_path(file: Path) -> Path:
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS)
    return Path("repository", "-".join(file.relative_to(ROOT).parts).removesuffix(".md") + ".md")


def redirect_links(source: Path, text: str, included: set[Path]) -> str:
    def redirect(link: re.Match[str]) -> str:
        if not link["file"]:
            return link[0]
        target = (source.parent / link["file"]).resolve()
        if target.exists() and not target.is_relative_to(DOCS) and target not in included:
            return f"{link['text']} (`{target.relative_to(ROOT)}`)"
        return link[0].replace(f"]({link['file']}", f"]({os.path.relpath(book_path(target), book_path(source).parent)}")

    return CODE_OR_LINK.sub(redirect, text)


def main() -> None:
    _, book = json.load(sys.stdin)
    pages = {DOCS / chapter["path"]: chapter for chapter in chapters(book["items"])}
    linked = {file for source, chapter in pages.items() for file in linked_files(source, chapter["content"])}
    included = {file for file in linked if file.is_file() and not file.is_relative_to(DOCS)}
    for source, chapter in pages.items():
        chapter["content"] = redirect_links(source, chapter["content"], included)
    book["items"].append({"PartTitle": "Files in the repository"})
    for file in sorted(included):
        name, text = str(file.relative_to(ROOT)), file.read_text("utf-8")
        content = redirect_links(file, text, included) if file.suffix == ".md" else f"# {name}\n\n````text\n{text}\n````\n"
        chapter = {"name": name, "content": content, "path": str(book_path(file)), "sub_items": [], "parent_names": []}
        book["items"].append({"Chapter": chapter})
    json.dump(book, sys.stdout)


# mdBook first asks whether a renderer is supported, and exit code 0 says yes.
if __name__ == "__main__" and sys.argv[1:2] != ["supports"]:
    main()
