#!/usr/bin/env python3
"""Builds the API docs, and fails for a dead link. The arguments are for `cargo doc`.

rustdoc checks neither the headings that links name, nor links to hidden items or to files.
"""

import html
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote

# From here on, a page repeats the docs of traits, most of which belong to others.
TRAITS = re.compile(r'id="(?:trait|synthetic)-implementations"')


def build() -> Path:
    """Returns the folder with the docs."""
    command = ["cargo", "metadata", "--locked", "--format-version", "1"]
    metadata = json.loads(subprocess.check_output(command))
    docs = Path(metadata["target_directory"], "doc").resolve()
    # rustdoc links only to crates whose folder exists. cargo removes that folder while it documents
    # the crate, so it must document one at a time.
    for package in metadata["packages"]:
        (docs / package["name"].replace("-", "_")).mkdir(parents=True, exist_ok=True)
    subprocess.run(["cargo", "doc", "--no-deps", "--jobs", "1", *sys.argv[1:]], check=True)
    return docs


@cache
def anchors(page: Path) -> set[str]:
    text = page.read_text()
    if redirect := re.search(r'content="0;URL=([^"]*)"', text):
        return anchors(page.parent / redirect[1])
    return set(map(unquote, re.findall(r' id="([^"]*)"', text)))


def links(page: Path) -> Iterator[str]:
    text = TRAITS.split(page.read_text())[0]
    for link in sorted(set(re.findall(r'<a href="([^"]*)"', text))):
        if "://" not in link and "#impl-" not in link:
            yield unquote(html.unescape(link))


def is_dead(docs: Path, page: Path, link: str) -> bool:
    file, _, anchor = link.partition("#")
    target = (page.parent / file).resolve() if file else page
    if target.suffix != ".html" or not target.is_relative_to(docs):
        return True
    if not target.relative_to(docs).parts[0].startswith("quorate"):
        return False
    return not target.is_file() or (anchor != "" and anchor not in anchors(target))


def main() -> None:
    docs = build()
    found = [(page, link) for page in docs.glob("quorate*/**/*.html") for link in links(page)]
    dead = [(page, link) for page, link in found if is_dead(docs, page, link)]
    for page, link in sorted(dead):
        print(f"{page.relative_to(docs)}: dead link {link}")
    print(f"links: {len(found) - len(dead)} passed, {len(dead)} failed")
    sys.exit(bool(dead) or not found)


if __name__ == "__main__":
    main()
