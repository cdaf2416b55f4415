#!/usr/bin/env python3
"""Fails if the source has a test that no command runs.

    .ci/unrun_tests.py CARGO TEST ARGUMENTS...

Each function with a test attribute must be in a program that the given command builds, or in a
place that `ELSEWHERE` names. An ignored test must be chosen by a command in a script or in the
docs, or be started by another test.
"""

import json
import re
import subprocess
import sys
import tomllib
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# A line with a backslash is part of a string.
TEST = re.compile(r"^ *#\[(?:tokio::)?test\b[^\\\n]*$.*?\bfn (\$?\w+)", re.MULTILINE | re.DOTALL)
# `.ci/run loom` counts these models, and fails unless it has run each.
LOOM_MODULE = re.compile(r"^mod loom_tests \{.*?^\}", re.MULTILINE | re.DOTALL)
# Folders that the given command does not build, and the command in `.ci/long` that tests each.
ELSEWHERE = {
    ".ci/planted-bugs/added": "planted cargo thorough",
    ".ci/rolling-upgrades/tests": ".ci/rolling-upgrades/check",
    ".ci/tls": ".ci/tls/check",
    "benches/compare/src": "--package quorate-compare --lib",
}


def tracked(*patterns: str) -> list[Path]:
    listing = subprocess.check_output(["git", "ls-files", "-z", *patterns], cwd=ROOT, text=True)
    return [ROOT / name for name in listing.split("\0") if name]


def package_of(file: Path) -> Path:
    return next(folder for folder in file.parents if (folder / "Cargo.toml").exists())


@dataclass
class Program:
    folder: Path
    package: str
    target: str
    executable: str

    def tests(self, *options: str) -> list[str]:
        command = [self.executable, "--list", *options]
        output = subprocess.check_output(command, cwd=self.folder, text=True)
        return re.findall(r"^(\S+): test$", output, re.MULTILINE)


def programs(command: list[str]) -> Iterator[Program]:
    """Builds the test programs of a command."""
    output = subprocess.check_output([*command, "--no-run", "--quiet", "--message-format=json"])
    for artifact in map(json.loads, output.splitlines()):
        if artifact.get("executable") and artifact["profile"]["test"]:
            manifest = Path(artifact["manifest_path"]).resolve()
            yield Program(
                folder=manifest.parent,
                package=tomllib.loads(manifest.read_text())["package"]["name"],
                target=artifact["target"]["name"],
                executable=artifact["executable"],
            )


@dataclass
class Choice:
    """The ignored tests that one command chooses. Empty lists choose any package or program."""

    packages: list[str]
    programs: list[str]
    filters: list[str]

    def includes(self, program: Program, test: str) -> bool:
        return (
            (not self.packages or program.package in self.packages)
            and (not self.programs or program.target in self.programs)
            and any(part in test for part in self.filters)
        )


def choices() -> list[Choice]:
    """Reads the commands for ignored tests in the scripts and the docs."""
    found = []
    for file in tracked(".ci/run", ".ci/long", ".ci/upgrade", "*.md", "*.rs"):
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
    ignored: list[tuple[Program, str]] = []
    for program in programs(sys.argv[1:]):
        built[program.folder].update(name.split("::")[-1] for name in program.tests())
        ignored += [(program, name) for name in program.tests("--ignored")]

    long = (ROOT / ".ci/long").read_text()
    elsewhere = [ROOT / folder for folder, command in ELSEWHERE.items() if command in long]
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
    for program, name in ignored:
        is_started = re.search(rf'"(\w+::)*{name.split("::")[-1]}"', sources[program.folder])
        if not is_started and not any(choice.includes(program, name) for choice in chosen):
            unrun.append(f"{program.package}: no command runs the ignored test {name}")
    if unrun:
        sys.exit("\n".join(unrun))
    print(f"a command runs each of the {count} tests")


if __name__ == "__main__":
    main()
