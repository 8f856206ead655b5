"""The targets that CI names exist."""

import re
import subprocess
import unittest

from ci import plan
from ci.__main__ import ROOT

COMMAND = ["make", "--print-data-base", "--dry-run", "help", "CACHE=CACHE"]
DATABASE = subprocess.check_output(COMMAND, cwd=ROOT, text=True)
VARIABLES = set(re.findall(r"(?m)^(?:define )?([\w.-]+)(?: :?=|$)", DATABASE))
# A name that only .PHONY mentions has neither prerequisites nor a recipe, and does nothing.
TARGETS = set(re.findall(r"(?m)^([^#\s:]+):(?: [^=\n]+$|\n(?:#.*\n)*\t)", DATABASE))


def words(text):
    return set(re.sub(r"#.*", "", text).split())


class Targets(unittest.TestCase):
    def test_every_step_is_a_target(self):
        steps = plan.parse((ROOT / ".ci/suites.toml").read_text()).everything()
        targets = {word for word in words(" ".join(steps)) if "=" not in word}
        self.assertEqual(targets - TARGETS, set())

    def test_every_tool_has_commands(self):
        tools = re.findall(r"(?m)^tool-([\w-]+):", DATABASE)
        self.assertEqual({f"tool.{name}" for name in tools} - VARIABLES, set())
