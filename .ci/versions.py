#!/usr/bin/env python3
"""Compiles the published crates with all features, in projects without our lock file.

    .ci/versions.py lowest [CRATE...]   each crate alone, with its lowest direct dependencies
    .ci/versions.py newest [CRATE...]   all crates together, with the newest dependencies

Needs protoc.
"""

import json
import os
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any

from packages import metadata

ROOT = Path(__file__).resolve().parent.parent
# Resolver 2 also chooses versions that need a newer Rust than our crates do.
MANIFEST = """\
workspace = { resolver = "2" }
package = { name = "user", edition = "2024" }
lib = { path = "lib.rs" }
[dependencies]
"""

Package = dict[str, Any]


def published() -> list[Package]:
    return [package for package in metadata()["packages"] if package["publish"] is None]


def dependency_on(crate: Package) -> str:
    path = json.dumps(str(Path(crate["manifest_path"]).parent))
    features = json.dumps(list(crate["features"]))
    return f"{crate['name']} = {{ path = {path}, features = {features} }}\n"


def pin_lowest(manifest: Path) -> None:
    """Pins each direct dependency of our crates to the lowest version that cargo can choose.

    Their own dependencies stay free: the ranges of other crates are not ours to check.
    """
    # Only this choice needs an unstable option. The build is that of stable Rust.
    subprocess.run(
        ["cargo", "update", "--quiet", "-Z", "minimal-versions", "--manifest-path", str(manifest)],
        env=os.environ | {"RUSTC_BOOTSTRAP": "1"},
        check=True,
    )
    lock = manifest.with_suffix(".lock")
    packages = tomllib.loads(lock.read_text())["package"]
    lock.unlink()
    ours = [package for package in packages if "source" not in package]
    direct = {name for package in ours for name in package.get("dependencies", [])}
    with manifest.open("a") as file:
        for number, package in enumerate(packages):
            name, version = package["name"], package["version"]
            if "source" in package and direct & {name, f"{name} {version}"}:
                pin = f'package = "{name}", version = "={version}", default-features = false'
                file.write(f"pin{number} = {{ {pin} }}\n")
                print(f"  {name} {version}", flush=True)


def compiles(crates: list[Package], lowest: bool) -> bool:
    print(*(crate["name"] for crate in crates), flush=True)
    with tempfile.TemporaryDirectory() as project:
        manifest = Path(project, "Cargo.toml")
        manifest.write_text(MANIFEST + "".join(map(dependency_on, crates)))
        Path(project, "lib.rs").touch()
        if lowest:
            pin_lowest(manifest)
        command = ["cargo", "check", "--quiet", "--manifest-path", str(manifest)]
        return subprocess.call(command) == 0


def main() -> None:
    os.chdir(ROOT)
    os.environ.setdefault("CARGO_TARGET_DIR", str(ROOT / "target"))
    names = sys.argv[2:]
    crates = [crate for crate in published() if not names or crate["name"] in names]
    if sys.argv[1:2] not in (["lowest"], ["newest"]) or len(crates) < len(names):
        sys.exit(__doc__)
    lowest = sys.argv[1] == "lowest"
    # In one project, a dependency of one crate could raise a version for the others.
    projects = [[crate] for crate in crates] if lowest else [crates]
    failed = sum(not compiles(project, lowest) for project in projects)
    print(f"{len(projects) - failed} passed, {failed} failed")
    sys.exit(failed > 0)


if __name__ == "__main__":
    main()
