"""Prints the lines of net that tell commands apart by their names. A property belongs in the row (net/engine/command.h).

The check reads text, so it finds the usual forms only: see EXAMPLES."""
import pathlib
import re
import sys

import error_words

ROW = r'(?m)^ +\{"([a-z_|-]+)", \w+, -?\d+,'
NAME = r"argv\[0\]|\b(?:c|row|command|command_at\(\w+\))(?:->|\.)(?:name|traits)\b"
COMPARES = r"\b(?:bytes_is|bytes_equal|text_has|text_starts_with|strn?(?:case)?cmp|strstr|memcmp|memmem)\("
ALLOWED = [
    "strncmp(c->name, family->name, len)",  # these three compare a row with another row
    "strncmp(c->name, named->name, len)",
    "strcmp(all[right].command.name, row->as)",
    "bytes_is(name, c->name)",  # the lookup itself
    'bytes_is(argv[0], "replconf") && bytes_is(argv[1], "getack")',  # the link's protocol; no command runs
]
EXAMPLES = [
    'bytes_is(call->argv[0], "get")',
    'strcmp("get", call->command->name)',
    'bytes_equal(bytes_str("get"), bytes_str(c->name))',
    'strstr(c->traits, "fast")',
    'struct bytes word = call->argv[0];\n    return bytes_is(word, "get");',
    'names[] = {"get",\n "memcached|get", "ttl", NULL};',
    'c == command_named(bytes_str("get"))',
]


def offences(text, commands):
    """Yields their offsets in the text."""
    earlier = r"(?:[^();]|\([^()]*\))*?(?:bytes_str\()?"
    patterns = [rf"{COMPARES}{earlier}(?:{NAME})",
                rf"\b(\w+) = (?:[\w>.-]*?|bytes_str\([\w>.-]*?)(?:{NAME})(?:(?!\n\}})[\s\S])*?{COMPARES}{earlier}\b\1\b",
                r'[!=]= command_named\(bytes_str\("|command_named\(bytes_str\("[^"]*"\)\) [!=]=']
    for pattern in patterns:
        yield from (found.start() for found in re.finditer(pattern, text))
    for found in re.finditer(r'\[\] = \{((?:\s*"[\w|-]+",?){2,})\s*(?:NULL)?\}', text):
        if all(word in commands or "|" in word for word in re.findall(r'"(.+?)"', found[1])):
            yield found.start()


def main():
    texts = {path: path.read_text() for path in sorted(pathlib.Path("net").rglob("*.[ch]"))}
    commands = {name for text in texts.values() for name in re.findall(ROW, text)}
    for example in EXAMPLES:
        assert list(offences(example, commands)), f"the check misses {example}"
    found = [(path, text.count("\n", 0, at) + 1) for path, text in texts.items() for at in offences(text, commands)
             if not text.startswith(tuple(ALLOWED), at)]
    for path, line in found:
        print(f"{path}:{line}: this goes by a command's name. Put the property into its row (net/engine/command.h)")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main() | error_words.main())
