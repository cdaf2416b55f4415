"""Turns a copy of a release into a workspace of its documented programs, on today's crates.

- The program in a crate's README becomes a package with the dependencies that this page shows.
- A crate's examples, and the rest of its front page in rustdoc, become the package `NAME-docs`.
- The recipes and the composed example stay packages, without their tests.
- Most code in the main README and in the guides is a part of those programs. `guides.rs` has a place
  for each other block.
"""

import json
import re
import shutil
import sys
import tomllib
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from packages import metadata

ROOT = Path(__file__).resolve().parents[2]
BLOCK = re.compile(r"(?ms)(?:^<!-- from (\S+) -->\n)?^```(rust\S*|toml)\n(.*?)^```$")
EXAMPLE_FOLDERS = {"recipes", "compose"}

Table = dict[str, Any]


@dataclass
class Package:
    name: str
    folder: Path
    is_front_page: bool = False
    # A front page that cannot run is only checked, because its dependencies are large.
    is_built: bool = True


def folder_of(package: Table) -> Path:
    return Path(package["manifest_path"]).parent


@cache
def todays_folders() -> dict[str, str]:
    return {package["name"]: str(folder_of(package)) for package in metadata()["packages"]}


def inline(value: object) -> str:
    """Writes a value of TOML."""
    if isinstance(value, dict):
        return "{" + ", ".join(f'"{key}" = {inline(item)}' for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(inline, value)) + "]"
    return json.dumps(value)


def write_manifest(folder: Path, manifest: Table) -> None:
    lines = [f"{key} = {inline(value)}\n" for key, value in manifest.items()]
    (folder / "Cargo.toml").write_text("".join(lines))


def write_package(package: Package, manifest: Table) -> Package:
    """Points the package's dependencies on Quorate at this workspace."""
    for name, dependency in manifest["dependencies"].items():
        if name.startswith("quorate"):
            if name not in todays_folders():
                sys.exit(f"{package.name} needs {name}, which the workspace lacks")
            dependency.pop("git", None)
            dependency.pop("version", None)
            dependency["path"] = todays_folders()[name]
    automatic = dict.fromkeys(["autobins", "autoexamples", "autotests", "autobenches"], False)
    header = {"name": package.name, "edition": "2024"} | automatic
    # Some dependencies are only for the programs in doc comments.
    lints = {"cargo": {"unused_dependencies": "allow"}}
    write_manifest(package.folder, {"package": header, "lints": lints} | manifest)
    return package


def dependencies(crate: Table, *kinds: str | None) -> Table:
    found: Table = {}
    for dependency in (it for it in crate["dependencies"] if it["kind"] in kinds):
        first = {"package": dependency["name"], "default-features": False, "features": []}
        entry = found.setdefault(dependency["rename"] or dependency["name"], first)
        entry["version"] = dependency["req"]
        entry["default-features"] |= dependency["uses_default_features"]
        entry["features"] += dependency["features"]
    return found


def used_by(code: str, crate: Table) -> Table:
    """Returns the crate itself with its features, and its dependencies that `code` names."""
    available = dependencies(crate, None, "dev")
    own = available.get(crate["name"], {}).get("features", [])
    available[crate["name"]] = {"features": own}
    return {name: it for name, it in available.items() if f"{name.replace('-', '_')}::" in code}


def binaries(crate: Table, kind: str) -> list[Table]:
    targets = [target for target in crate["targets"] if target["kind"] == [kind]]
    return [{"name": it["name"], "path": it["src_path"], "test": False} for it in targets]


def front_page(crate: Table) -> list[Package]:
    readme = folder_of(crate) / "README.md"
    blocks = {language: code for _, language, code in BLOCK.findall(readme.read_text())}
    if not blocks:
        return []
    folder = folder_of(crate) / "front-page"
    folder.mkdir()
    (folder / "main.rs").write_text(blocks.get("rust") or blocks["rust,no_run"])
    name = f"{crate['name']}-page"
    manifest = tomllib.loads(blocks["toml"])
    manifest["bin"] = [{"name": name, "path": "main.rs", "test": False}]
    return [write_package(Package(name, folder, True, "rust" in blocks), manifest)]


def examples(crate: Table) -> list[Package]:
    folder = folder_of(crate)
    library = (folder / "src/lib.rs").read_text()
    code = "".join(re.findall(r"(?m)^//!.*\n", library))
    pages = ""
    for number, page in enumerate(sorted(folder.glob("src/**/*.md"))):
        if "```rust" in page.read_text():
            text = f'include_str!("{page.relative_to(folder)}")'
            code += f"#[doc = {text}]\npub mod page_{number} {{}}\n"
            pages += page.read_text()
    programs = binaries(crate, "example")
    if not programs and "```" not in code + pages:
        return []
    (folder / "docs.rs").write_text(code)
    (folder / "build.rs").unlink(missing_ok=True)
    code += pages + "".join(file.read_text() for file in folder.glob("examples/**/*.rs"))
    manifest = {
        "dependencies": used_by(code, crate),
        "lib": {"path": "docs.rs", "test": False},
        "bin": programs,
    }
    return [write_package(Package(f"{crate['name']}-docs", folder), manifest)]


def recipe(crate: Table) -> Package:
    manifest = {
        "dependencies": dependencies(crate, None),
        "build-dependencies": dependencies(crate, "build"),
        "bin": binaries(crate, "bin"),
    }
    if (folder_of(crate) / "src/lib.rs").exists():
        manifest["lib"] = {"test": False}
    return write_package(Package(crate["name"], folder_of(crate)), manifest)


def guides(copy: Path, crates: list[Table], packages: list[Package]) -> Package:
    """Fails if a block of the guides is in no program."""

    def unindented(code: str) -> str:
        return "\n".join(line.strip() for line in code.splitlines())

    files = [file for it in packages for file in it.folder.glob("examples/**/*.rs")]
    for package in packages:
        is_recipe = EXAMPLE_FOLDERS & set(package.folder.relative_to(copy).parts)
        files += package.folder.glob("src/**/*.rs" if is_recipe else "main.rs")
    programs = [unindented(file.read_text()) for file in files]
    frame = Path(__file__).with_name("guides.rs").read_text()
    for page in [copy / "README.md", *sorted(copy.glob("docs/*.md"))]:
        for source, language, code in BLOCK.findall(page.read_text()):
            if f"// from {source}\n" in frame:
                frame = frame.replace(f"// from {source}\n", code)
            elif language != "toml" and not any(unindented(code) in it for it in programs):
                sys.exit(f"no program has this code of {page.name}; see guides.rs:\n{code}")
    if unfilled := re.findall(r"(?m)^ *// from (\S+)$", frame):
        sys.exit(f"guides.rs has places for code that no guide takes from {unfilled}")

    folder = copy / "docs"
    (folder / "guides.rs").write_text(frame)
    service = next(crate for crate in crates if crate["name"] == "quorate")
    needed: Table = used_by(frame, service) | {
        "quorate-idempotency-tokio": {},
        # With these features, the libraries are those that `cargo test` has compiled.
        "quorate-test-features": {},
    }
    manifest = {"dependencies": needed, "lib": {"path": "guides.rs"}}
    return write_package(Package("guides", folder), manifest)


def write_workspace(copy: Path) -> list[Package]:
    crates = metadata(copy)["packages"]
    packages = []
    for crate in crates:
        if crate["publish"] is None:
            packages += front_page(crate) + examples(crate)
        elif EXAMPLE_FOLDERS & set(folder_of(crate).relative_to(copy).parts):
            packages.append(recipe(crate))
    packages.append(guides(copy, crates, packages))
    members = [str(package.folder.relative_to(copy)) for package in packages]
    profile = tomllib.loads((ROOT / "Cargo.toml").read_text())["profile"]["dev"]
    workspace = {"resolver": "3", "members": members}
    write_manifest(copy, {"workspace": workspace, "profile": {"dev": profile}})
    # The versions of other crates that the workspace is tested with.
    shutil.copy(ROOT / "Cargo.lock", copy)
    return packages
