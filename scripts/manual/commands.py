"""Generates the command reference from the binary's `--help` output."""

import re
import subprocess
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass, field

from .markdown import inline, table

INTRODUCTION = """# All commands

This page is generated from `ottla COMMAND --help`. [Command line](command-line.md) explains the common tasks."""


@dataclass
class Command:
    name: str
    description: str
    usage: str
    options: list[tuple[str, str]] = field(default_factory=list)
    examples: str = ""
    subcommands: list[str] = field(default_factory=list)


def parse_options(section: str) -> Iterator[tuple[str, str]]:
    parts = re.split(r"(?m)^(?: {2}| {6})([-<\[]\S*(?: \S+)*)", section)
    for name, meaning in zip(parts[1::2], parts[2::2], strict=True):
        if name != "-h, --help":
            meaning = re.sub(r"(?m)^ +- ([\w-]+)", r"\n`\1`", meaning)
            meaning = re.sub(r"\[env:\s+(\w+)=\]", r"[env: `\1`]", meaning)
            yield f"`{name}`", " ".join(re.sub(r"(?<=[\w`)])\n\s*\n", ". ", meaning.strip()).split())


def read_command(binary: str, name: str) -> Command:
    # The help shows the values of environment variables, so it gets none.
    text = subprocess.check_output([*name.split(), "--help"], executable=binary, env={}, stdin=subprocess.DEVNULL, encoding="utf-8",
                                   stderr=subprocess.PIPE)
    description, rest = text.split("Usage: ", 1)
    usage, *sections = re.split(r"\n\n(?=\S)", rest)
    command = Command(name, description.strip(), re.sub(r"\n +", "\n", usage))
    for section in sections:
        heading, _, body = section.partition("\n")
        if heading.startswith("Example"):
            command.examples = textwrap.dedent(body).strip()
        elif subcommands := re.findall(r"(?m)^  ([a-z][a-z-]+)  ", body):
            command.subcommands += [f"{name} {word}" for word in subcommands if word != "help"]
        elif re.match(r" +[-<\[]", body):
            command.options += parse_options(body)
        else:
            command.description += f"\n\n{section}"
    return command


def descendants(binary: str, parent: Command) -> Iterator[Command]:
    for name in parent.subcommands:
        command = read_command(binary, name)
        yield command
        yield from descendants(binary, command)


def render(command: Command, common: list[tuple[str, str]]) -> Iterator[str]:
    yield f"{'#' * len(command.name.split())} {command.name}"
    for paragraph in command.description.split("\n\n"):
        yield inline(paragraph).removesuffix(".") + "."
    options = command.options
    has_common = set(common) <= set(options)
    if has_common:
        options = [option for option in options if option not in common]
    if command.subcommands and not options:
        return
    yield f"```text\n{command.usage}\n```"
    if options:
        yield table(["Argument", "Meaning"], options)
    if has_common:
        yield "It takes the [common options](#common-options)."
    if command.examples:
        yield f"```sh\n{command.examples}\n```"


def page(binary: str) -> str:
    root = read_command(binary, "ottla")
    commands = {command.name: command for command in descendants(binary, root)}
    common = commands["ottla topics"].options
    index = ", ".join(f"[{name.split()[1]}](#{name.replace(' ', '-')})" for name in sorted(root.subcommands))
    blocks = [INTRODUCTION, index, "## Common options", table(["Option", "Meaning"], common)]
    for command in commands.values():
        blocks += render(command, common)
    return "\n\n".join(blocks) + "\n"
