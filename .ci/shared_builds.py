#!/usr/bin/env python3
"""Fails if the tests compile a library again that `cargo run` or `cargo test` has compiled.

The arguments choose the packages of all tests, such as `--workspace`.
"""

import json
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def libraries(*command: str) -> dict[str, set[str]]:
    """Returns the files of each library. Their names have a hash of all settings."""
    options = ["--quiet", "--message-format=json-render-diagnostics"]
    output = subprocess.check_output(["cargo", *command, *options], cwd=ROOT)
    files: defaultdict[str, set[str]] = defaultdict(set)
    for message in map(json.loads, output.splitlines()):
        for name in message.get("filenames", []):
            if name.endswith(".rmeta"):
                files[message["package_id"]].add(name)
    return files


def main() -> None:
    of_all = libraries("test", "--no-run", *sys.argv[1:])
    for command in (["build"], ["test", "--no-run"]):
        own = libraries(*command, "--locked")
        both = sorted(own.keys() & of_all.keys())
        twice = [package for package in both if not own[package] & of_all[package]]
        if twice or not both:
            sys.exit("\n".join(["compiled twice; see .ci/features/Cargo.toml:", *twice]))
        print(f"`cargo {command[0]}` shares {len(both)} libraries with all tests")


if __name__ == "__main__":
    main()
