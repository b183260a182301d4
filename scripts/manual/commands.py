"""Generates the command reference from the binary's `--help` output."""

import re
import subprocess
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass, field

from .markdown import inline

INTRODUCTION = """# Command reference

This page is generated from `ottla COMMAND --help`. [Command line](command-line.md) explains the common tasks."""

# Below this, a link to the command that already explains some options costs the reader more than their repetition.
MIN_LINKED_WORDS = 40

Option = tuple[str, str]


@dataclass
class Command:
    name: str
    description: str
    usage: str
    options: list[Option] = field(default_factory=list)
    examples: str = ""
    subcommands: list[str] = field(default_factory=list)


def parse_options(section: str) -> Iterator[Option]:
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
            # The help wraps a long example, which a shell would take for two commands.
            command.examples = textwrap.dedent(body).strip().replace("\n--", " --")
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


def link(text: str, command: str) -> str:
    return f"[{text}](#{command.replace(' ', '-')})"


def option_list(options: list[Option]) -> str:
    return "\n".join(f"- {name}: {inline(meaning)}" for name, meaning in options)


def word_count(options: list[Option]) -> int:
    return sum(len(meaning.split()) for _, meaning in options)


def render_options(command: str, options: list[Option], explained: dict[str, list[Option]]) -> Iterator[str]:
    """Lists the options, or links to an earlier command that has many of them. Adds those that it lists to `explained`."""
    for other, theirs in explained.items():
        same = [option for option in options if option in theirs]
        if word_count(same) >= MIN_LINKED_WORDS:
            yield f"As for {link(other, other)}: {', '.join(name for name, _ in same)}."
            options = [option for option in options if option not in same]
    explained[command] = options
    if options:
        yield option_list(options)


def render(command: Command, inherited: list[Option], common: list[Option], explained: dict[str, list[Option]]) -> Iterator[str]:
    yield f"{'#' * len(command.name.split())} {command.name}"
    for paragraph in command.description.split("\n\n"):
        yield inline(paragraph).removesuffix(".") + "."
    is_leaf = not command.subcommands
    if is_leaf and command.usage.removesuffix(" [OPTIONS]") != command.name:
        yield f"```text\n{command.usage}\n```"
    options = [option for option in command.options if option not in inherited]
    subject = "It takes" if is_leaf else "Its subcommands take"
    if set(common) <= set(options):
        options = [option for option in options if option not in common]
        yield f"{subject} the [common options](#common-options){', and these:' if options else '.'}"
    elif options and not is_leaf:
        yield f"{subject} these options:"
    yield from render_options(command.name, options, explained)
    if is_leaf and command.examples not in ("", command.name):
        yield f"```sh\n{command.examples}\n```"


def page(binary: str) -> str:
    root = read_command(binary, "ottla")
    commands = {command.name: command for command in descendants(binary, root)}
    common = commands["ottla topics"].options
    index = ", ".join(link(name.split()[1], name) for name in sorted(root.subcommands))
    blocks = [INTRODUCTION, index, "## Common options", option_list(common)]
    inherited = {name: parent.options for parent in commands.values() for name in parent.subcommands}
    explained: dict[str, list[Option]] = {}
    for command in commands.values():
        blocks += render(command, inherited.get(command.name, []), common, explained)
    return "\n\n".join(blocks) + "\n"
