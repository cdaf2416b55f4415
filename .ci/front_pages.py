#!/usr/bin/env python3
"""Compiles the program on each crate's front page in a new project, with that page's dependencies.

The crates come from the last commit, by a `file://` URL. Arguments choose among the pages.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PARTS = re.compile(r"(?ms)^(\[dependencies\] # Rust .*?)^```$.*?^```rust\S*\n(.*?)^```$")
PACKAGE = '[package]\nname = "user"\nedition = "2024"\n'


def compiles(page: str) -> bool:
    print(page, flush=True)
    dependencies, program = PARTS.findall((ROOT / page).read_text())[0]
    dependencies = dependencies.replace("file:///path/to/quorate", ROOT.as_uri())
    with tempfile.TemporaryDirectory() as project:
        Path(project, "Cargo.toml").write_text(PACKAGE + dependencies)
        Path(project, "src").mkdir()
        Path(project, "src/main.rs").write_text(program)
        # The versions of other crates that the workspace is tested with.
        shutil.copy(ROOT / "Cargo.lock", project)
        return subprocess.call(["cargo", "check", "--quiet"], cwd=project) == 0


def main() -> None:
    os.environ.setdefault("CARGO_TARGET_DIR", str(ROOT / "target"))
    search = ["git", "grep", "-lF", "[dependencies] # Rust", "*README.md"]
    pages = sys.argv[1:] or subprocess.check_output(search, cwd=ROOT, text=True).split()
    if failed := [page for page in pages if not compiles(page)]:
        sys.exit(f"the programs of these pages do not compile: {failed}")


if __name__ == "__main__":
    main()
