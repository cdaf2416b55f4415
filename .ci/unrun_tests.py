#!/usr/bin/env python3
"""Fails if the source has a test that no command runs.

    .ci/unrun_tests.py --workspace

The arguments choose the packages. Each function with a test attribute must be in a program that
`cargo test` builds for them, or in a place that `ELSEWHERE` names. A test that
`.config/nextest.toml` leaves out must be an ignored one. It must be chosen by a command in a script
or in the docs, or be started by another test.
"""

import json
import re
import subprocess
import sys
from collections import Counter, defaultdict
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SCRIPTS = [".ci/run", ".ci/long", ".ci/release", ".ci/upgrade"]
# A line with a backslash is part of a string.
TEST = re.compile(r"^ *#\[(?:tokio::)?test\b[^\\\n]*$.*?\bfn (\$?\w+)", re.MULTILINE | re.DOTALL)
# `.ci/run loom` counts these models, and fails unless it has run each.
LOOM_MODULE = re.compile(r"^mod loom_tests \{.*?^\}", re.MULTILINE | re.DOTALL)
# Folders that those packages do not build, and the command in `SCRIPTS` that tests each.
ELSEWHERE = {
    ".ci/planted-bugs/added": "planted cargo thorough",
    ".ci/rolling-upgrades/tests": ".ci/rolling-upgrades/check",
    ".ci/tls": ".ci/tls/check",
    "benches/compare/clusters": 'cargo test "${quick_clusters[@]}"',
    "benches/compare/src": "--package quorate-compare --lib",
}


def tracked(*patterns: str) -> list[Path]:
    listing = subprocess.check_output(["git", "ls-files", "-z", *patterns], cwd=ROOT, text=True)
    files = [ROOT / name for name in listing.split("\0") if name]
    return [file for file in files if not file.is_symlink()]


def package_of(file: Path) -> Path:
    return next(folder for folder in file.parents if (folder / "Cargo.toml").exists())


@dataclass
class Test:
    folder: Path
    package: str
    program: str
    name: str
    is_ignored: bool
    is_left_out: bool


def built_tests(packages: list[str]) -> list[Test]:
    command = ["cargo", "nextest", "list", "--run-ignored=all", "--message-format=json", *packages]
    listing = json.loads(subprocess.check_output(command, cwd=ROOT))
    return [
        Test(
            folder=Path(suite["cwd"]).resolve(),
            package=suite["package-name"],
            program=suite["binary-name"],
            name=name,
            is_ignored=case["ignored"],
            is_left_out=case["filter-match"]["status"] != "matches",
        )
        for suite in listing["rust-suites"].values()
        for name, case in suite["testcases"].items()
    ]


@dataclass
class Choice:
    """The ignored tests that one command chooses. Empty lists choose any package or program."""

    packages: list[str]
    programs: list[str]
    filters: list[str]

    def includes(self, test: Test) -> bool:
        return (
            (not self.packages or test.package in self.packages)
            and (not self.programs or test.program in self.programs)
            and any(part in test.name for part in self.filters)
        )


def choices() -> list[Choice]:
    """Reads the commands for ignored tests in the scripts and the docs."""
    found = []
    for file in tracked(*SCRIPTS, "*.md", "*.rs"):
        text = re.sub(r"\\\n(\s*//[/!])?", " ", file.read_text())
        for command in re.findall(r"cargo (?:test|thorough) ([^`#\n]*--ignored[^`#\n]*)", text):
            words = re.sub(r"(-p|--package|--test|--profile) \S+", "", command).split()
            choice = Choice(
                packages=re.findall(r"(?:-p|--package) ([\w-]+)", command),
                programs=re.findall(r"--test (\w+)", command),
                filters=[word for word in words if re.fullmatch(r"[\w:]+", word)],
            )
            found.append(choice)
    return found


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    built: defaultdict[Path, Counter[str]] = defaultdict(Counter)
    tests = built_tests(sys.argv[1:])
    for test in tests:
        built[test.folder][test.name.split("::")[-1]] += 1

    scripts = "".join((ROOT / script).read_text() for script in SCRIPTS)
    elsewhere = [ROOT / folder for folder, command in ELSEWHERE.items() if command in scripts]
    sources: defaultdict[Path, str] = defaultdict(str)
    unrun = []
    count = 0
    for file in tracked("*.rs"):
        if file.name == "loom_tests.rs" or any(map(file.is_relative_to, elsewhere)):
            continue
        text = file.read_text()
        package = package_of(file)
        sources[package] += text
        for name in TEST.findall(LOOM_MODULE.sub("", text)):
            count += 1
            built[package][name] -= 1
            # A macro gives its tests other names.
            if built[package][name] < 0 and not name.startswith("$"):
                unrun.append(f"{file.relative_to(ROOT)}: no test program has {name}")

    chosen = choices()
    for test in (it for it in tests if it.is_left_out):
        is_started = re.search(rf'"(\w+::)*{test.name.split("::")[-1]}"', sources[test.folder])
        is_chosen = any(choice.includes(test) for choice in chosen)
        if not test.is_ignored or not (is_started or is_chosen):
            unrun.append(f"{test.package}: no command runs {test.name}")
    if unrun:
        sys.exit("\n".join(unrun))
    print(f"a command runs each of the {count} tests")


if __name__ == "__main__":
    main()
