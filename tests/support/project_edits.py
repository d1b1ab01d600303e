"""Generates the slips that an author makes in a project file."""

import copy
import re
from collections.abc import Iterator
from random import Random
from typing import Any

import yaml

Key = str | int
VALUES: dict[str, list[Any]] = {
    "empty value": [None, "", [], {}],
    "wrong type": [True, 1.5, "text", ["text"], {"name": 1}],
    "wrong unit": ["10", "10%", "5m", "10/5m", "10%/5", "3 ether", "2 weeks"],
    "out of range": [0, -1, 2**32, 2**256, "0s", "0%", "700%/5m", "400d", "0 ether"],
    "unknown reference": ["$Missing", "$Policy", "$owner", "missing.py", "0x1234", "$Missing.pause()"],
}
ADDITIONS: dict[str, dict[str, list[Any]]] = {
    "": {
        "workflows": [[], ["missing.py"], ["workflow.py:missing"], ["workflow.py", "story.py"]],
        "release": [{"exclude": ["*.py"]}, {"exclude": ["abi"]}, {"python": "3.12"}],
        "feeds": [
            {"Price": {"policy": "Policy"}},
            {"Price": {"policy": "Policy"}, "Far": {"policy": "Policy", "chains": [8453]}},
        ],
    },
    "policies": {
        "operator_sets": [[1], [2], [2**32]],
        "threshold": ["50%", "99%"],
        "min_stake": [0, "5 wei"],
        "workflow": ["missing", "workflow.py"],
    },
    "feeds": {
        "phase": ["missing", "0"],
        "decimals": [8, 3],
        "allow_non_positive": [True],
        "max_age": ["0s", "2m"],
        "max_table_age": ["10s", "5d", "14d"],
        "chains": [[31337], [8453], [31337, 8453], []],
    },
    "contracts": {
        "gas_limit": [500_000],
        "max_age": ["2m"],
        "policy": ["$Policy", "$Missing"],
        "payload_hash": ["$any_payload"],
        "subscription": [
            {"max_result_age": "1h", "payload_hash": each} for each in ("$any_payload", "$no_payload")
        ],
    },
}
"""Settings that the templates omit: for the file, and for each entry of a section."""


def generate_edits(text: str, seed: str) -> list[tuple[str, str]]:
    """Return the description and the edited text of each slip, in an order that depends only on the seed."""
    random, document = Random(seed), yaml.safe_load(text)
    edits = []
    for path in _paths(document):
        name = ".".join(map(str, path))
        for kind in ("deleted", "misspelled key", "misspelled value", "duplicate", "swapped", *VALUES):
            edited = copy.deepcopy(document)
            if (detail := _apply(kind, _at(edited, path[:-1]), path[-1], random)) is not None:
                edits.append((f"{name}: {kind} {detail}".strip(), edited))
    for section, settings in ADDITIONS.items():
        for path in [(section, name) for name in document.get(section, ())] if section else [()]:
            for key, value in ((key, value) for key, values in settings.items() for value in values):
                if isinstance(entry := _at(edited := copy.deepcopy(document), path), dict):
                    entry[key] = value
                edits.append((f"{'.'.join((*path, key))}: added {value!r}", edited))
    random.shuffle(edits)
    return [(name, yaml.safe_dump(edited, sort_keys=False)) for name, edited in edits]


def _paths(node: Any, path: tuple[Key, ...] = ()) -> Iterator[tuple[Key, ...]]:
    for key in node if isinstance(node, dict) else range(len(node)) if isinstance(node, list) else ():
        yield (*path, key)
        yield from _paths(node[key], (*path, key))


def _at(node: Any, path: tuple[Key, ...]) -> Any:
    for key in path:
        node = node[key]
    return node


def _apply(kind: str, parent: Any, key: Key, random: Random) -> str | None:
    """Edit one child in place, and return the new value's text. Return None if the kind does not apply."""
    items = list(parent.items() if isinstance(parent, dict) else enumerate(parent))
    index, value, detail = [name for name, _ in items].index(key), parent[key], ""
    if kind in VALUES and not isinstance(value, dict):
        items[index] = key, (new := random.choice(VALUES[kind]))
        detail = repr(new)
    elif kind == "deleted":
        del items[index]
    elif kind == "misspelled key" and isinstance(key, str):
        items[index] = key[:-1], value
    elif kind == "misspelled value" and isinstance(value, str):
        items[index] = key, (detail := re.sub(r"([a-z])[a-z]", r"\1", value, count=1))
    elif kind == "duplicate" and (isinstance(parent, list) or isinstance(value, dict)):
        items.append((f"{key}2", copy.deepcopy(value)))
    elif kind == "swapped" and index and isinstance(value, dict | list):
        items[index - 1], items[index] = items[index], items[index - 1]
    else:
        return None
    parent.clear()
    if isinstance(parent, dict):
        parent.update(items)
    else:
        parent.extend(value for _, value in items)
    return detail
