#!/usr/bin/env python3
"""Runs the commands of the README and of the guides that use cargo, as a reader types them.

    .ci/pages.py tests       the README's command for the tests
    .ci/pages.py demo        the README's command for the demo
    .ci/pages.py loom        the README's command for the loom models
    .ci/pages.py optimised   the commands that need an optimised build
    .ci/pages.py others      all other commands

Further arguments choose among the pages.

A command is a line with `$ ` in a `console` block. The commands of a page share one shell, which
begins in the checkout. Each command must succeed, and print the lines that the block shows below
it. `...` stands for any text. A command with "Ctrl-C" in its comment runs beside the next ones, and
gets that signal at the end of its block. A `rust` block that begins with `// FILE` is saved there.
A `yaml` or `toml` block begins with `# Tested by FILE`, and that test reads the page.
"""

import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PAGES = [
    "README.md",
    "docs/composing.md",
    "docs/embedding-raft.md",
    "docs/custom-transport.md",
    "docs/simulating-a-protocol.md",
]
BLOCK = re.compile(r"^```(\S*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# For a command that runs until Ctrl-C, including its build.
PATIENCE_SECONDS = 900


@dataclass
class Command:
    text: str
    expected: list[str] = field(default_factory=list)

    def kind(self) -> str:
        if re.search(r"--release|--profile|^cargo (bench|compare)", self.text):
            return "optimised"
        if self.text.startswith("cargo loom"):
            return "loom"
        if re.fullmatch(r"cargo run *(#.*)?", self.text) and "Ctrl-C" not in self.text:
            return "demo"
        return "tests" if self.text.startswith("cargo test") else "others"


def commands(block: str) -> list[Command]:
    found: list[Command] = []
    for line in block.splitlines():
        if line.startswith("$ "):
            found.append(Command(line.removeprefix("$ ")))
        else:
            found[-1].expected.append(line)
    return found


class Job:
    """A running command. Like the job of a terminal, it is a process group."""

    def __init__(self, command: Command, script: str, variables: dict[str, str]) -> None:
        print(f"$ {command.text}", flush=True)
        self.text = command.text
        self.missing = [".*".join(map(re.escape, it.split("..."))) for it in command.expected]
        self.process = subprocess.Popen(
            ["bash", "-c", script],
            cwd=variables["PWD"],
            env=variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            errors="replace",
            process_group=0,
        )
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self) -> None:
        for line in self.process.stdout or []:
            print(line, end="", flush=True)
            if self.missing and re.fullmatch(self.missing[0], line.strip()):
                self.missing.pop(0)

    def send(self, number: int) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def finish(self, *allowed: int, seconds: float | None = None) -> None:
        status = self.process.wait(seconds)
        # A child that outlives the command would keep the output open.
        self.send(signal.SIGKILL)
        self.reader.join(PATIENCE_SECONDS)
        if status not in allowed:
            sys.exit(f"`{self.text}` ended with status {status}")
        if self.missing:
            sys.exit(f"`{self.text}` did not print {self.missing}")


def interrupt(jobs: list[Job]) -> None:
    """Waits until all jobs have printed their lines, and ends them with Ctrl-C."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while any(job.missing for job in jobs) and time.monotonic() < deadline:
        if any(job.process.poll() is not None for job in jobs):
            break
        time.sleep(0.1)
    for job in jobs:
        if job.process.poll() is not None:
            sys.exit(f"`{job.text}` ended before Ctrl-C")
    for job in jobs:
        job.send(signal.SIGINT)
        # The signal can arrive before the program has installed its handler.
        job.finish(0, -signal.SIGINT, seconds=PATIENCE_SECONDS)


class Shell:
    """The folder and the variables that one command leaves to the next."""

    def __init__(self, home: Path) -> None:
        # The shell enters the checkout by a link, so `cd ..` leads to a temporary folder.
        checkout = home / "my quorate"
        checkout.symlink_to(ROOT)
        self.saved = home / "variables"
        self.variables = os.environ | {"PWD": str(checkout), "BROWSER": "true"}
        self.variables.setdefault("CARGO_TARGET_DIR", str(ROOT / "target"))

    def data(self) -> dict[str, str]:
        """Keeps the data of a member out of the folders where a developer can have their own."""
        home = self.saved.parent
        if ROOT.samefile(self.variables["PWD"]):
            return {"QUORATE_DATA": str(home / "data")}
        return {"TMPDIR": str(home)}

    def run(self, block: list[Command]) -> None:
        jobs: list[Job] = []
        try:
            for command in block:
                if "Ctrl-C" in command.text:
                    jobs.append(Job(command, command.text, self.variables | self.data()))
                    continue
                script = f"{{ {command.text}\n}} && env -0 >'{self.saved}'"
                jobs.append(Job(command, script, self.variables))
                jobs[-1].finish(0)
                jobs.pop()
                pairs = self.saved.read_text().split("\0")[:-1]
                self.variables = dict(pair.split("=", 1) for pair in pairs)
            interrupt(jobs)
        finally:
            for job in jobs:
                job.send(signal.SIGKILL)


def follow(page: str, kind: str, shell: Shell) -> int:
    """Runs the page's commands of one kind, and returns their number."""
    text, count = (ROOT / page).read_text(), 0
    for inline in re.findall(r"`(cargo [^`]*)`", BLOCK.sub("", text)):
        if f"$ {inline}" not in text:
            sys.exit(f"{page}: `{inline}` is not tested; put it into a `console` block")
    for language, block in BLOCK.findall(text):
        if language == "console":
            chosen = [command for command in commands(block) if command.kind() == kind]
            shell.run(chosen)
            count += len(chosen)
        elif language in ("yaml", "toml") and (test := re.match(r"# Tested by (\S+\w)", block)):
            if Path(page).name not in (ROOT / test[1]).read_text():
                sys.exit(f"{page}: {test[1]} does not read this page")
        elif not language.startswith("rust"):
            sys.exit(f"{page}: a block of `{language}` is not tested; use `console` or `rust`")
        elif kind == "others" and (file := re.match(r"// (\S+\.rs)\n", block)):
            Path(shell.variables["PWD"], file[1]).write_text(block)
    return count


def main() -> None:
    if sys.argv[1:2] not in (["tests"], ["demo"], ["loom"], ["optimised"], ["others"]):
        sys.exit(__doc__)
    # A script's background jobs ignore SIGINT and SIGQUIT, and the commands would inherit that.
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    count = 0
    for page in sys.argv[2:] or PAGES:
        with tempfile.TemporaryDirectory() as home:
            count += follow(page, sys.argv[1], Shell(Path(home)))
    if count == 0:
        sys.exit(f"the pages have no command of the kind `{sys.argv[1]}`")
    print(f"commands: {count} passed, 0 failed")


if __name__ == "__main__":
    main()
