"""The commands of the README and of the tutorial run as written, and print what the pages show.

A command is an indented line that starts with `$`. The indented lines below it are its output, in
which a line `…` stands for any lines.
"""

import os
import re
import subprocess
import unittest
from dataclasses import dataclass
from pathlib import Path

from daemons import TIMEOUT_SECONDS
from testbed import REPOSITORY, Testbed, testbed

HOME_IN_PAGES = "/home/me"
STEP = re.compile(r"^    \$ (.*)\n((?:    (?!\$ ).*\n)*)", re.MULTILINE)
COMMENT = re.compile(r"  +# .*")
# The duration and the rates that `forebay fs load` prints.
SPEED = re.compile(r"in [\d.]+ s \([^)]*\)")


@dataclass
class Step:
    command: str
    output: str

    @property
    def shows_an_error(self) -> bool:
        """An error message starts with the name of its program."""
        return self.output.lstrip().startswith(f"{self.command.split()[0]}: ")


def steps_of(page: str) -> list[Step]:
    found = STEP.findall((REPOSITORY / page).read_text("utf-8"))
    return [Step(COMMENT.sub("", command), output) for command, output in found]


def normalized(output: str) -> str:
    """Drops speeds and layout: `ls`, for example, prints columns only to a terminal."""
    return " ".join(SPEED.sub("SPEED", output).split())


def serve_bucket(bed: Testbed) -> dict[str, str]:
    """Serves the bucket of the pages on loopback. Returns the variables of its clients."""
    files = bed.directory("bucket")
    (files / "README.md").write_text("hello\n")
    (files / "models").mkdir()
    (files / "models/model.bin").write_bytes(bytes(1000))
    (files / "train").mkdir()
    for number in range(200):
        (files / f"train/{number:03}.jpg").write_bytes(bytes(110_000))
    return bed.gateway({"my-bucket": files}).variables


class Terminal:
    """The shell of a reader, with a home directory of its own."""

    def __init__(self, bed: Testbed) -> None:
        self.bed = bed
        self.home = bed.directory("home")
        programs = Path(os.environ["FOREBAY_BIN"]).resolve().parent
        self.variables = serve_bucket(bed) | {
            "HOME": str(self.home),
            "PATH": f"{programs}:{bed.environment['PATH']}",
        }
        # After a failure, this also ends the process in the background.
        bed.cleanup.callback(subprocess.run, ["fusermount3", "-uzq", self.home / "data"])

    def run(self, command: str) -> tuple[int, str]:
        """Returns the exit code and the output."""
        result = subprocess.run(
            ["bash", "-o", "pipefail", "-c", command],
            cwd=self.home,
            env=self.bed.environment | self.variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            timeout=TIMEOUT_SECONDS,
        )
        return result.returncode, result.stdout


class Pages(unittest.TestCase):
    def test_the_readme_mounts_a_bucket(self):
        self.follow("README.md")

    def test_the_tutorial_for_one_machine(self):
        self.follow("docs/start/local.md")

    def follow(self, page: str) -> None:
        steps = steps_of(page)
        self.assertTrue(steps, f"{page} has no commands")
        with testbed() as bed:
            terminal = Terminal(bed)
            for step in steps:
                code, output = terminal.run(step.command)
                output = output.replace(str(terminal.home), HOME_IN_PAGES)
                message = f"{page}: `{step.command}` exits with {code}, and prints:\n{output}"
                self.assertEqual(code != 0, step.shows_an_error, message)
                parts = [re.escape(part.strip()) for part in normalized(step.output).split("…")]
                self.assertTrue(re.fullmatch(".*".join(parts), normalized(output)), message)
            self.assertFalse(os.path.ismount(terminal.home / "data"), f"{page} leaves a mount")
