"""docs/reference/commands.md, from the `--help` of the programs."""

import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from references.markup import code, escape, link, paragraph, table
from references.sources import GenerationError, run

INTRODUCTION = """\
# Commands

This page lists the commands and options of `forebay`, [`forebay-operator`](#forebay-operator) and
[`forebay-csi`](#forebay-csi). Every command prints the same text with `--help`, and every program
its version with `--version`. See also the [configuration files](configuration.md) and the
[options of under stores](options.md)."""

COLUMNS = ["Argument", "Default", "Description"]
# A name at the left margin, and a description beside it or below it.
ENTRY = re.compile(r"^(?:  | {6})(\S+(?: \S+)*)(.*(?:\n(?: {8}.*)?$)*)", re.MULTILINE)
NOTES = {
    "env": "Environment",
    "possible values": "Values",
    "alias": "Alias",
    "aliases": "Aliases",
}
NOTE = re.compile(rf"(?:^| )\[(default|{'|'.join(NOTES)}): (.*?)\](?= \[|$)")
PROGRAMS = ("forebay", "forebay-operator", "forebay-csi")

Row = tuple[str, str, str]


@dataclass(frozen=True)
class Argument:
    """An option or a positional argument."""

    # Such as `-o, --option <KEY=VALUE>`.
    syntax: str
    help: str

    def description(self) -> str:
        return NOTE.sub("", self.help)

    def default(self) -> str:
        notes: dict[str, str] = dict(NOTE.findall(self.help))
        return notes.get("default", "")

    def notes(self) -> dict[str, list[str]]:
        """The values of each of `NOTES` that it has."""
        found = NOTE.findall(self.help)
        return {note: text.removesuffix("=").split(", ") for note, text in found if note in NOTES}


@dataclass
class Command:
    name: str
    about: list[str]
    usage: str
    arguments: list[Argument] = field(default_factory=list)
    common: list[Argument] = field(default_factory=list)
    subcommands: list[Command] = field(default_factory=list)
    # Examples and other text after the options.
    epilogue: list[str] = field(default_factory=list)

    def descendants(self) -> Iterator[Command]:
        for subcommand in self.subcommands:
            yield subcommand
            yield from subcommand.descendants()


def read(programs: Path, name: str) -> Command:
    result = run(programs, [*name.split(), "--help"])
    about, found, rest = result.stdout.partition("Usage: ")
    if result.returncode != 0 or not found or not about:
        raise GenerationError(f"`{name} --help` prints no description and usage")
    usage, *sections = re.split(r"\n\n(?=\S)", rest.strip())
    command = Command(name, about.strip().split("\n\n"), usage)
    for section in sections:
        title, _, body = section.partition(":\n")
        if title == "Commands" or title.endswith(" commands"):
            words = [word for word, _ in entries(name, body) if word != "help"]
            command.subcommands += [read(programs, f"{name} {word}") for word in words]
        elif title in ("Arguments", "Options", "Common options"):
            arguments = command.common if title == "Common options" else command.arguments
            arguments += [
                Argument(syntax, text)
                for syntax, text in entries(name, body)
                if syntax not in ("-h, --help", "-V, --version")
            ]
        else:
            command.epilogue.append(section)
    return command


def entries(command: str, body: str) -> list[tuple[str, str]]:
    if rest := ENTRY.sub("", body).strip():
        raise GenerationError(f"`{command} --help`: cannot parse {rest.splitlines()[0]!r}")
    return [(name, " ".join(text.split())) for name, text in ENTRY.findall(body)]


def row(command: Command, argument: Argument) -> Row:
    if not argument.description():
        raise GenerationError(
            f"`{command.name} --help`: {argument.syntax} has no description: add one"
        )
    sentences = [escape(argument.description()).removesuffix(".")]
    sentences += [f"{NOTES[note]}: {code(values)}" for note, values in argument.notes().items()]
    default = argument.default()
    shown = f"`{default}`" if re.fullmatch(r"\S*[\d.,/]\S*", default) else escape(default)
    return f"`{argument.syntax}`", shown, ". ".join(sentences)


def accepting(command: Command, option: Argument) -> list[str]:
    """The fewest commands that, with their subcommands, are all that accept a common option."""
    if all(option in each.common for each in [command, *command.descendants()]):
        return [command.name]
    own = [f"{command.name} (without subcommand)"] if option in command.common else []
    return own + [name for each in command.subcommands for name in accepting(each, option)]


def describe(command: Command) -> Iterator[str]:
    yield f"{'#' * max(2, len(command.name.split()))} `{command.name}`"
    yield from (paragraph(escape(text).removesuffix(".") + ".") for text in command.about)
    yield textwrap.indent(command.usage, "    ")
    if command.arguments:
        yield table(COLUMNS, [row(command, each) for each in command.arguments])
    if command.subcommands:
        rows = [
            (link(f"`{each.name.split()[-1]}`", each.name), escape(each.about[0]))
            for each in command.subcommands
        ]
        yield table(["Command", "Description"], rows)
    yield from (f"```text\n{text}\n```" for text in command.epilogue)


def page(programs: Path) -> Iterator[str]:
    yield INTRODUCTION
    for name in PROGRAMS:
        program = read(programs, name)
        yield from describe(program)
        commands = list(program.descendants())
        common = dict.fromkeys(option for each in [program, *commands] for option in each.common)
        if common:
            yield "### Common options"
            yield "These options are not repeated below. Subcommands inherit them."
            rows = [(*row(program, option), code(accepting(program, option))) for option in common]
            yield table([*COLUMNS, "Commands"], rows)
        for command in commands:
            yield from describe(command)
