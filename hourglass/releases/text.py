"""Makes an author's text safe to print."""

import unicodedata

_INVISIBLE = frozenset("\u034f\u115f\u1160\u17b4\u17b5\u2800\u3164\uffa0")
"""Characters that Python considers printable, but that terminals draw as nothing or as a blank."""
MAX_CAUSE_LENGTH = 200


def escaped(text: str) -> str:
    """Replace control, bidirectional and invisible characters with Python escapes. Tabs are kept."""
    if text.isascii() and text.isprintable():
        return text
    return "".join(char if _is_visible(char) else ascii(char)[1:-1] for char in text)


def quoted(value: object, limit: int = 160) -> str:
    """Quote a value for an error message, in ASCII and truncated."""
    text = ascii(value[: limit + 1] if isinstance(value, str | bytes) else value)
    return text if len(text) <= limit else f"{text[:limit]}..."


def _is_visible(char: str) -> bool:
    if char.isascii():
        return char == "\t" or char.isprintable()
    return (
        char.isprintable()
        and char not in _INVISIBLE
        and "VARIATION SELECTOR" not in unicodedata.name(char, "")
    )


def describe_toml_error(error: Exception) -> str:
    """Describe why a TOML file, or a structure in it, cannot be read."""
    match error:
        case KeyError():
            return f"the key {quoted(error.args[0])} is missing"
        case ValueError():
            return escaped(str(error).partition("\n")[0][:MAX_CAUSE_LENGTH])
        case RecursionError():
            return "it is nested too deeply"
        case _:
            return "a value has the wrong type"
