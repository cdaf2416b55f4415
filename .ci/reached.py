#!/usr/bin/env python3
"""Prints the packages whose tests can be affected by the files that standard input names.

    git diff --name-only HEAD | .ci/reached.py [--not-through PACKAGE]

A file reaches its own package, and each package whose source names it by its path. Unless
only tests and docs use the file, it also reaches all packages that depend on those. A package that
builds another one in a test lists it in `runs` of its `[package.metadata.ci]`.

With `--not-through`, no package counts as depending on that one.
"""

import argparse
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from packages import metadata

ROOT = Path(__file__).resolve().parent.parent
# These decide how every package is built or tested.
SETTINGS = {"Cargo.toml", "Cargo.lock", "clippy.toml", ".cargo", ".config", ".ci/features"}
# No library is built from these folders of its package.
TEST_FOLDERS = {"tests", "examples", "benches", "fuzz", "deploy"}
RELATIVE_PATH = re.compile(r'"/?((?:\.\./)+[\w./-]*)"')
PATH_FROM_ROOT = re.compile(r'"(\w[\w-]*/[\w./-]+)"')


@dataclass
class Package:
    name: str
    folder: Path
    library_needs: set[str]
    tests_need: set[str]


def read_packages() -> list[Package]:
    packages = []
    for package in metadata()["packages"]:
        needs = package["dependencies"]
        runs = (package["metadata"] or {}).get("ci", {}).get("runs", [])
        folder = Path(package["manifest_path"]).parent.resolve().relative_to(ROOT)
        library = {need["name"] for need in needs if need["kind"] != "dev"}
        tests = {need["name"] for need in needs} | set(runs)
        packages.append(Package(package["name"], folder, library, tests))
    return packages


def owner(file: Path, packages: list[Package]) -> Package | None:
    around = [package for package in packages if file.is_relative_to(package.folder)]
    return max(around, key=lambda package: len(package.folder.parts), default=None)


def named_paths(source: Path, package: Package) -> Iterator[Path]:
    for line in (ROOT / source).read_text().splitlines():
        # The compiler starts from the source file, and a running test from its package.
        base = source.parent if re.search(r"include(_\w+)?!|#\[path", line) else package.folder
        for text in RELATIVE_PATH.findall(line):
            if text.strip("./") or "CARGO_MANIFEST_DIR" in line:
                yield Path(os.path.normpath(base / text))
        yield from map(Path, PATH_FROM_ROOT.findall(line))


def readers(files: list[Path], packages: list[Package]) -> set[str]:
    """Returns the packages that name one of the files, or a folder around it."""
    command = ["git", "grep", "--untracked", "-lF", "/", "--", "*.rs", "*/Cargo.toml"]
    # A test that starts from the root follows the README or a guide.
    has_page = any(file.parts[0] in ("README.md", "docs") for file in files)

    def is_changed(path: Path) -> bool:
        if path == Path():
            return has_page
        is_dependency = (ROOT / path / "Cargo.toml").exists()
        return not is_dependency and any(file.is_relative_to(path) for file in files)

    found = set()
    for source in map(Path, subprocess.check_output(command, cwd=ROOT, text=True).splitlines()):
        package = owner(source, packages)
        if package and any(map(is_changed, named_paths(source, package))):
            found.add(package.name)
    return found


def reached(files: list[Path], not_through: str | None) -> set[str]:
    packages = read_packages()
    if any(file.is_relative_to(setting) for file in files for setting in SETTINGS):
        return {package.name for package in packages}
    tested = readers(files, packages)
    libraries = set()
    for file in files:
        if package := owner(file, packages):
            tested.add(package.name)
            first = file.relative_to(package.folder).parts[0]
            if first not in TEST_FOLDERS and file.suffix != ".md":
                libraries.add(package.name)
    # No chain of dependencies is longer than this.
    for _ in packages:
        libraries |= {it.name for it in packages if it.library_needs & (libraries - {not_through})}
    return tested | {it.name for it in packages if it.tests_need & (libraries - {not_through})}


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--not-through")
    not_through = parser.parse_args().not_through
    files = [Path(line) for line in sys.stdin.read().splitlines() if line]
    for name in sorted(reached(files, not_through)):
        print(name)


if __name__ == "__main__":
    main()
