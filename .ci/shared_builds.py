#!/usr/bin/env python3
"""Fails if `cargo test` compiles a library again that `cargo run` has compiled."""

import json
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def libraries(*command: str) -> dict[str, set[str]]:
    """Returns the files of each library. Their names have a hash of all settings."""
    options = ["--locked", "--quiet", "--message-format=json"]
    output = subprocess.check_output(["cargo", *command, *options], cwd=ROOT)
    files: defaultdict[str, set[str]] = defaultdict(set)
    for message in map(json.loads, output.splitlines()):
        for name in message.get("filenames", []):
            if name.endswith(".rmeta"):
                files[message["package_id"]].add(name)
    return files


def main() -> None:
    of_run = libraries("build")
    of_test = libraries("test", "--no-run")
    both = sorted(of_run.keys() & of_test.keys())
    twice = [package for package in both if not of_run[package] & of_test[package]]
    if twice or not both:
        sys.exit("\n".join(["compiled twice; see .ci/features/Cargo.toml:", *twice]))
    print(f"`cargo run` and `cargo test` share {len(both)} libraries")


if __name__ == "__main__":
    main()
