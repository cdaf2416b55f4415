#!/usr/bin/env python3
"""Copies the composed example out of the checkout, as `docs/composing.md` says, and changes it.

The copy has the manifest of that guide. It gets a new action, a new field and a higher limit, and
restarts on its old data.
"""

import os
import re
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
TIMEOUT_SECONDS = 120
REFUND = """\
Action::Refund { amount } => {
    self.total = self.total.checked_sub(*amount).ok_or("too little money")?;
    self.refunds += 1;
    Ok(Answer::Refunded(self.total, self.refunds))
}
"""


def free_addresses() -> str:
    with ExitStack() as stack:
        probes = [stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(3)]
        for probe in probes:
            probe.bind(("127.0.0.1", 0))
        return ",".join(f"127.0.0.1:{probe.getsockname()[1]}" for probe in probes)


class Copy:
    def __init__(self, home: Path) -> None:
        self.home = home
        self.variables = dict(os.environ)
        shutil.copytree(ROOT / "transport/compose/src/service", home / "src")
        guide = (ROOT / "docs/composing.md").read_text()
        (manifest,) = re.findall(r"(?ms)^```toml\n(.*?)^```$", guide)
        (home / "Cargo.toml").write_text(manifest.replace("/path/to/quorate", str(ROOT)))
        # With the workspace's versions, the copy shares the libraries that are compiled already.
        shutil.copy(ROOT / "Cargo.lock", home)

    def replace(self, file: str, old: str, new: str) -> None:
        path = self.home / "src" / file
        text = path.read_text()
        assert text.count(old) == 1, f"{file} must have `{old}` once"
        path.write_text(text.replace(old, new))

    def add(self, new: str, before: str) -> None:
        self.replace("app.rs", before, new + before)

    def build(self, program: str) -> None:
        command = ["cargo", "rustc", "--quiet", "--target-dir", str(TARGET), "--", "-Dwarnings"]
        subprocess.run(command, cwd=self.home, check=True)
        shutil.copy(TARGET / "debug/payments", self.home / program)

    @contextmanager
    def running(self, program: str) -> Iterator[None]:
        self.variables["MEMBERS"] = free_addresses()
        with ExitStack() as stack:
            for member in "123":
                command = [f"./{program}", "serve", member, f"n{member}"]
                process = subprocess.Popen(command, cwd=self.home, env=self.variables)
                stack.enter_context(process)
                stack.callback(process.kill)
            yield

    def expect(self, line: str, expected: str) -> None:
        output = subprocess.run(
            f"./{line}".split(),
            cwd=self.home,
            env=self.variables,
            check=False,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_SECONDS,
        ).stdout
        print(f"$ {line}\n{output}", end="", flush=True)
        assert re.search(expected, output), f"expected `{expected}`"

    def cause_snapshots(self, program: str) -> None:
        """Ends when each member has a new snapshot."""

        def snapshots() -> set[Path]:
            return set(self.home.glob("n?/*.snapshot"))

        old = snapshots()
        for _ in range(100):
            self.expect(f"{program} load 1 200 pay 0", "200 requests")
            if len({file.parent for file in snapshots() - old}) == 3:
                return
        raise AssertionError("a member takes no snapshot")


def check(copy: Copy) -> None:
    copy.replace("limits.rs", "keys_per_scope: 10_000", "keys_per_scope: 2")
    copy.build("old")
    with copy.running("old"):
        copy.expect("old pay ann a 30", "total 30")
        copy.cause_snapshots("old")
        copy.expect("old pay ann b 12", "total 42")
        copy.expect("old pay ann c 1", "2 of 2 .*keys_per_scope")

    copy.replace("limits.rs", "keys_per_scope: 2", "keys_per_scope: 10_000")
    copy.replace("app.rs", "text: String },\n", "text: String },\nRefund { amount: u32 },\n")
    copy.replace("app.rs", "SessionEnded,\n", "SessionEnded,\nRefunded(u32, u32),\n")
    copy.add("pub refunds: u32,\n", before="pub fence")
    copy.add(REFUND, before="Action::Lock =>")
    copy.add('("refund", [it]) => Self::Refund { amount: parse(it)? },\n', before='("lock", [])')
    copy.add('Self::Refunded(left, n) => write!(f, "{left} after {n}"),\n', before="Self::Done =>")
    copy.build("new")
    with copy.running("new"):
        copy.expect("new pay ann a 30", "total 30")
        copy.expect("new pay ann b 12", "total 42")
        copy.expect("new pay ann c 1", "total 43")
        copy.expect("new refund ann d 3", "40 after 1")
        copy.expect("new refund ann d 3", "40 after 1")
        copy.cause_snapshots("new")
    with copy.running("new"):
        copy.expect("new refund ann e 5", "35 after 2")
    copy.expect("old serve 1 n1", "cannot read the snapshot at index .*unknown field `refunds`")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        check(Copy(Path(folder)))
