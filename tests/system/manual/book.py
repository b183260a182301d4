"""Builds the book with mdBook, and checks its HTML. Links to other sites are not followed."""

import re
import subprocess
import tempfile
import unittest
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

from support.paths import ROOT


class Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.links: set[str] = set()
        self.feed(file.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.update(value for name, value in attrs if value and name == "id")
        self.links.update(value for name, value in attrs if value and name in ("href", "src"))


class BookTest(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls) -> None:
        cls.book = Path(cls.enterClassContext(tempfile.TemporaryDirectory())).resolve()
        cls.build = subprocess.run(["mdbook", "build", "--dest-dir", cls.book], cwd=ROOT, capture_output=True, text=True, check=False)
        assert cls.build.returncode == 0, cls.build.stderr

    def test_the_build_has_no_warnings(self) -> None:
        self.assertNotRegex(self.build.stderr, "WARN|ERROR")

    def test_every_page_is_searchable(self) -> None:
        index = next(self.book.glob("searchindex*.js")).read_text("utf-8")
        pages = [file.relative_to(ROOT / "docs") for file in ROOT.glob("docs/**/*.md") if file.name != "SUMMARY.md"]
        self.assertEqual([page for page in pages if f'"{page.with_suffix(".html")}#' not in index], [], "add them to docs/SUMMARY.md")

    def test_every_file_is_named_after_its_title(self) -> None:
        titles = {file: file.read_text("utf-8").partition("\n")[0] for file in ROOT.glob("docs/**/*.md")}
        names = {file: re.sub("^# (A |The )?", "", title).lower().replace(" ", "-") for file, title in titles.items()}
        self.assertEqual({file: name for file, name in names.items() if file.stem.lower() != name}, {})

    def test_links_resolve(self) -> None:
        # The page for printing repeats all others.
        pages = {file: Page(file) for file in self.book.rglob("*.html") if file.name != "print.html"}
        self.assertIn("install.html", pages[self.book / "quickstart.html"].links)
        broken = []
        for file, page in pages.items():
            for link in map(urlsplit, page.links):
                target = (file.parent / unquote(link.path)).resolve() if link.path else file
                resolves = unquote(link.fragment) in pages[target].anchors if target in pages else target.exists()
                if not link.scheme and not resolves:
                    broken.append(f"{file.relative_to(self.book)}: {link.geturl()}")
        self.assertEqual(broken, [])
