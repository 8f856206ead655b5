"""Commands with their options, positional arguments and environment variables, from `--help`."""

import re

from references.commands import PROGRAMS, Argument, Command, read

from interfaces.facts import Facts, Kind, choices, widened
from interfaces.tree import Tree

COMMAND_TYPE = "command"
# What an option takes.
SWITCH, VALUE = "no value", "a value"


def extract(tree: Tree) -> Facts:
    facts: Facts = {}
    for program in PROGRAMS:
        facts |= described(read(tree.programs, program))
    return facts


def described(command: Command) -> Facts:
    facts = {command.name: COMMAND_TYPE}
    positions = [each for each in command.arguments if each.syntax[0] != "-"]
    for argument in command.arguments + command.common:
        if argument in positions:
            facts |= positional(f"{command.name} #{positions.index(argument) + 1}", argument)
        else:
            facts |= option(command, argument)
    for subcommand in command.subcommands:
        facts |= described(subcommand)
    return facts


def values(subject: str, argument: Argument) -> Facts:
    possible = argument.notes().get("possible values")
    return choices(subject, possible) if possible else {}


def positional(subject: str, argument: Argument) -> Facts:
    facts = {subject: "one|many" if argument.syntax.endswith("...") else "one"}
    if argument.syntax.startswith("<"):
        facts[f"{subject} @required"] = ""
    return facts | values(subject, argument)


def option(command: Command, argument: Argument) -> Facts:
    *short, long = re.findall(r"(?:^|, )(--?[\w-]+)", argument.syntax)
    notes = argument.notes()
    others = short + notes.get("alias", []) + notes.get("aliases", [])
    others += [f"${variable}" for variable in notes.get("env", [])]
    subject = f"{command.name} {long}"
    facts = {subject: VALUE if " <" in argument.syntax else SWITCH} | values(subject, argument)
    for other in others:
        facts[f"{command.name} {other}"] = facts[subject]
        facts[f"{command.name} {other} @alias"] = subject
    if long in command.usage.split():
        facts[f"{subject} @required"] = ""
    return facts


COMMAND = Kind("command", extract, widened, "restore it")
