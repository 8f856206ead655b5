"""Markdown blocks. A page is a list of them."""

import re
import textwrap
from collections.abc import Iterable, Sequence

WIDTH = 100


def paragraph(text: str, indent: str = "") -> str:
    wrapped = textwrap.fill(
        text, WIDTH - len(indent), break_long_words=False, break_on_hyphens=False
    )
    return textwrap.indent(wrapped, indent)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"

    return "\n".join([line(header), "|" + "---|" * len(header), *map(line, rows)])


def code(words: Iterable[str]) -> str:
    return ", ".join(f"`{word}`" for word in words)


def link(text: str, heading: str) -> str:
    """A link to a heading of the same page."""
    return f"[{text}](#{re.sub(r'[^a-z0-9 _-]', '', heading.lower()).replace(' ', '-')})"


def escape(plain: str) -> str:
    return re.sub(r"[*<\\]", r"\\\g<0>", plain)


def prose(text: str) -> str:
    """Plain text with code spans, as one line."""
    parts = re.split(r"(`[^`]*`)", " ".join(text.split()))
    return "".join(part if part.startswith("`") else escape(part) for part in parts)
