"""Prints the shipped lines that branch on the words of an error. Only its code may decide: see error_has_code in net/reply/reply.h.

The check reads text, so it finds the usual forms only: see EXAMPLES."""
import pathlib
import re
import sys

COMPARISON = re.compile(r"\b(?:bytes_is|bytes_equal|text_has|text_starts_with|text_take_prefix|begins|strn?(?:case)?cmp|strstr"
                        r"|memcmp|memmem)\((?:[^();]|\([^()]*\))*\)")
ERROR_LITERAL = r'"(?:-[A-Z]{3}|(?:ERR|OOM|TRYAGAIN|LOADING|CLUSTERDOWN|EXECABORT|NOPERM) )'
ERROR_VARIABLE = r'[(&>.](?:\w+_)?(?:error|why|refusal|reply|strerror\(\w+)(?:\.data)?\)?, (?:bytes_str\()?"[A-Za-z -]'
EXAMPLES = [
    'text_starts_with(piece, "-UNBLOCKED")',
    'memcmp(text.data, "ERR ", 4)',
    'text_has(buf_bytes(why), "memory value")',
    'strncmp(status->last_error, "behind:", 7)',
    'text_has(reply, "both kinds")',
    'strstr(strerror(errno), "space")',
]


def offences(text):
    """Returns their offsets in the text."""
    return [call.start() for call in COMPARISON.finditer(text) if re.search(f"{ERROR_LITERAL}|{ERROR_VARIABLE}", call[0])]


def main():
    for example in EXAMPLES:
        assert offences(example), f"the check misses {example}"
    folders = "core", "lattice", "gossip", "persist", "net"
    texts = {path: path.read_text() for folder in folders for path in sorted(pathlib.Path(folder).rglob("*.[ch]"))}
    found = [(path, text.count("\n", 0, at) + 1) for path, text in texts.items() for at in offences(text)]
    for path, line in found:
        print(f"{path}:{line}: this branches on the words of an error. Use an enum, or reply_has_code (net/reply/reply.h)")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
