#!/usr/bin/env python3
"""Prints the names of the packages of one kind, and fails if there is none.

    .ci/packages.py KIND [PREFIX]

all         of the workspace
published   on crates.io
pure        with the category `no-std`
portable    published, and without `portable = false` in `[package.metadata.ci]`
bounded     with tests that have full bounds
default     published, and tested by a plain `cargo test`
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
BOUNDS = re.compile(rb"quorate_test_kit::(\{[^}]*)?\b(bound|is_thorough|scaled)\b|QUORATE_THOROUGH")


def metadata(workspace: Path = ROOT) -> dict[str, Any]:
    """Returns what `cargo metadata` says about a workspace and its own packages."""
    command = ["cargo", "metadata", "--no-deps", "--format-version", "1"]
    found: dict[str, Any] = json.loads(subprocess.check_output(command, cwd=workspace))
    return found


def names(kind: str) -> list[str]:
    workspace = metadata()
    found = []
    for package in workspace["packages"]:
        is_published = package["publish"] is None
        settings = (package["metadata"] or {}).get("ci", {})
        folder = Path(package["manifest_path"]).parent
        sources = [*folder.glob("src/**/*.rs"), *folder.glob("tests/**/*.rs")]
        kinds = {
            "all": True,
            "published": is_published,
            "pure": "no-std" in package["categories"],
            "portable": is_published and settings.get("portable", True),
            "bounded": any(BOUNDS.search(source.read_bytes()) for source in sources),
            "default": is_published and package["id"] in workspace["workspace_default_members"],
        }
        if kinds.get(kind):
            found.append(package["name"])
    return found


def main() -> None:
    kind, prefix, *_ = [*sys.argv[1:], "", ""]
    found = names(kind)
    if not found:
        sys.exit(f'no package is of the kind "{kind}"\n\n{__doc__}')
    print(*(prefix + name for name in found))


if __name__ == "__main__":
    main()
