"""Builds the documented programs of the last release against this workspace, and runs them.

The programs come from the commit in `.ci/last-release`; `programs.py` says which they are.
`runs.txt` says how to run those that need arguments or run until Ctrl-C, and lists those that need
a server. Each other program must succeed without arguments.

The commands and HTTP requests in the release's guides are not run. `.ci/upgrade` runs the release's
command beside this one, and the service's tests follow today's guides.

A deliberate break is a patch in `breaks`, which changes the release's files as a user must change
their program. The changelog links to the patch, and the text of that link gives the patch its name:
`[Pass the record](.ci/documented/breaks/pass-the-record.patch)`. Patches apply in the order of their
links. To write one, change a checkout of the release, and save its `git diff`.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from pages import Command, Shell, commands
from programs import ROOT, Package, write_workspace

HOME = Path(__file__).resolve().parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
COPY = TARGET / "compatible/release"
# The programs have the names of today's, so they get their own folder. Libraries are shared.
CARGO_VARIABLES = os.environ | {
    "CARGO_TARGET_DIR": str(TARGET / "compatible/target"),
    "CARGO_BUILD_BUILD_DIR": str(TARGET),
}
LINK_TO_PATCH = re.compile(r"\[([^\]]+)\]\((\.ci/documented/breaks/[^)]+)\)")


def patches() -> list[Path]:
    """Returns the deliberate breaks, each of which must have an upgrade step."""
    linked = []
    for step, link in LINK_TO_PATCH.findall((ROOT / "CHANGELOG.md").read_text()):
        name = "-".join(re.findall(r"\w+", step.lower())) + ".patch"
        if Path(link).name != name:
            sys.exit(f'the patch of the step "{step}" must be named {name}')
        linked.append(ROOT / link)
    if lacking := [patch.name for patch in HOME.glob("breaks/*") if patch not in linked]:
        sys.exit(f"CHANGELOG.md has no upgrade step that links to {lacking}")
    return linked


def copy_release() -> None:
    shutil.rmtree(COPY, ignore_errors=True)
    COPY.mkdir(parents=True)
    commit = (ROOT / ".ci/last-release").read_text().strip()
    archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
    # With the commit's time on the files, cargo would not notice that a patch has gone.
    subprocess.run(["tar", "--extract", "--touch"], input=archive, cwd=COPY, check=True)
    for patch in patches():
        command = ["patch", "--strip=1", "--fuzz=0", "--batch", "--input", str(patch)]
        subprocess.run(command, cwd=COPY, check=True)


def cargo(command: str, packages: list[Package], *options: str) -> str:
    chosen = [f"--package={package.name}" for package in packages]
    ended = subprocess.run(
        ["cargo", command, "--quiet", *chosen, *options],
        cwd=COPY,
        env=CARGO_VARIABLES,
        check=False,
        stdout=subprocess.PIPE,
        text=True,
    )
    if ended.returncode != 0:
        shown = [line for line in ended.stdout.splitlines() if not line.startswith("{")]
        sys.exit("\n".join([*shown, f"a documented program is broken; see {__file__}"]))
    return ended.stdout


def build(packages: list[Package]) -> list[Path]:
    output = cargo("build", packages, "--keep-going", "--message-format=json-render-diagnostics")
    files = [json.loads(line).get("executable") for line in output.splitlines()]
    return sorted(Path(file) for file in files if file)


def run(programs: list[Path]) -> int:
    """Runs each program that needs no server, and returns their number."""
    text = re.sub(r"(?m)^#.*\n", "", (HOME / "runs.txt").read_text())
    listed, *scripts = text.strip().split("\n\n")
    need_server = listed.split()
    blocks = [commands(script) for script in scripts]
    scripted = {word for block in blocks for command in block for word in command.text.split()}
    names = [program.name for program in programs if program.name not in need_server]
    blocks += [[Command(f"timeout 600 {name}")] for name in names if name not in scripted]
    for block in blocks:
        with tempfile.TemporaryDirectory() as home:
            shell = Shell(Path(home))
            path = f"{programs[0].parent}:{os.environ['PATH']}"
            shell.variables |= {"PWD": home, "TMPDIR": home, "PATH": path}
            shell.run(block)
    return len(names)


def main() -> None:
    # A script's background jobs ignore SIGINT, and the programs would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    copy_release()
    packages = write_workspace(COPY)
    built = [package for package in packages if package.is_built]
    programs = build(built)
    # Without `--doc`, so that the guides' tests run too.
    print(cargo("test", built, "--no-fail-fast"))
    ran = run(programs)
    # Together, one page could get a feature that only another page asks for.
    pages = [package for package in packages if package.is_front_page]
    for page in pages:
        print(f"{page.name} alone", flush=True)
        cargo("check", [page])
    only_compiled = len(programs) + len(packages) - len(built) - ran
    print(f"{ran} programs ran, and {only_compiled} that need a server were compiled")


if __name__ == "__main__":
    main()
