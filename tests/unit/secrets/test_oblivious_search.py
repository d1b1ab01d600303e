"""The work of searching for a secret does not depend on how much of it the text contains."""

import base64
import gc
import json
import random
import re
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any
from urllib.parse import quote

import pytest

from hourglass.chain.endpoints.urls import MAX_MESSAGE_LENGTH, redact_secrets
from hourglass.errors import HandlerError
from hourglass.runtime.cpu_budget import CpuBudget
from hourglass.secrets.escapes import escape_tolerant_pattern
from hourglass.secrets.known import KnownSecrets, Secret
from hourglass.secrets.oblivious import Haystack, Prefilter, replace_secret
from hourglass.secrets.redaction import check_result, shorten_untrusted

PASSPHRASE = "correct-horse-battery-staple"
GUESSES = ("correct-horse-battery-stapl_", "_orrect-horse-battery-staple", "mistook-mouse-battery-stable")


def trace_of(work: Callable[[], object]) -> list[object]:
    """Return each line that runs, with the sizes of the search's integers, and each call of a built-in function."""
    events: list[object] = []

    def trace(frame: FrameType, event: str, argument: Any) -> Any:
        failed = frame.f_locals.get("failed", 0)
        events.append((frame.f_code.co_name, frame.f_lineno, failed.bit_length()))
        return trace

    previous = sys.gettrace()
    gc.disable()  # finalizers would appear in the trace
    sys.settrace(trace)
    sys.setprofile(lambda _, event, function: events.append(function.__name__) if event == "c_call" else None)
    try:
        work()
    finally:
        sys.setprofile(None)
        sys.settrace(previous)
        gc.enable()
    return events


@pytest.mark.parametrize("dash", ["-", "%2D"])
@pytest.mark.parametrize("echo", ["", PASSPHRASE])
def test_near_misses_cost_the_same_work_as_unrelated_text(dash: str, echo: str) -> None:
    known = KnownSecrets()
    known.register("key", [Secret(PASSPHRASE, may_wrap=True)])

    def work_for(guess: str) -> list[object]:
        text = f"{echo} {guess.replace('-', dash) * 3}"
        return trace_of(
            lambda: (
                list(known.search(text)),
                known.find_secret_spans(text),
                known.find_leaked_secret_source(text.encode()),
                replace_secret(text, PASSPHRASE, "…"),
            )
        )

    work_for(PASSPHRASE)  # fills the caches
    unrelated = work_for("mistook-mouse-quickly-trying")
    assert all(work_for(guess) == unrelated for guess in GUESSES)
    assert work_for(PASSPHRASE) != unrelated


def test_search_finds_whatever_the_exact_pattern_matches() -> None:
    chance = random.Random(1)
    escapes = ("{1}", "%{0:02x}", "%25{0:02X}", "\\{1}", "\\\\u{0:04x}", "\\U{0:08x}", "&#0{0};", "&#x{0:x};")
    found = 0
    for _ in range(300):
        secret = "key" + "".join(chance.choices('25cf/%&\\ +;#"\né€😀', k=6)) + "z"
        written = (
            c if c.isascii() and c.isalnum() else chance.choice(escapes).format(ord(c), c) for c in secret
        )
        text = chance.choice("%\\& ") + "".join(written)
        known = KnownSecrets()
        known.register("key", [Secret(secret)])
        match = re.search(escape_tolerant_pattern(secret), text)
        assert known.find_secret_spans(text) == ([match.span()] if match else []), (secret, text)
        found += match is not None
    assert found > 100


def test_prefilter_changes_no_result_of_the_search(monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(3)
    alphabets = (
        "0123456789",
        "0123456789abcdef",
        "abcXYZ019",
        "ab1+/-_",
        "abc +/-_=",
        'ab1 ,"?',
        "ab1%&\\",
        "abc\n\t\0",
        "abcé\ud800?",
    )
    cases = []
    for _ in range(100):
        value = "".join(chance.choices(chance.choice(alphabets), k=chance.choice((6, 8, 11, 32))))
        data = value.encode("utf-8", "replace")
        known = KnownSecrets()
        known.register("key", [Secret(chance.choice((value, value, data)), is_literal=chance.random() < 0.2)])
        known.register("other", [Secret(PASSPHRASE)])
        forms = (value, data.decode(), value.replace(" ", "+"), value.replace("+", " "), json.dumps(value))
        forms += (data.hex(), data.hex().upper(), base64.b64encode(b"x" + data).decode(), quote(data))
        for form in (*forms, value[1:], value[:-1]):
            before, after = ("".join(chance.choices('af0x +",', k=chance.randrange(4))) for _ in range(2))
            cases.append((known, before + form + after))

    def search_all() -> list[tuple[list[tuple[int, int]], str | None]]:
        return [
            (known.find_secret_spans(text), known.find_leaked_secret_source(text.encode("utf-8", "replace")))
            for known, text in cases
        ]

    filtered = search_all()
    monkeypatch.setattr(Prefilter, "rules_out", lambda *_: False)
    assert filtered == search_all()
    assert 500 < sum(bool(spans) for spans, _ in filtered) < len(cases) - 200


def test_ordinary_log_line_needs_no_search_per_secret() -> None:
    chance = random.Random(4)
    known = KnownSecrets()
    known.register(
        "keys", [Secret(chance.randbytes(32)), Secret(chance.randbytes(32).hex()), Secret(PASSPHRASE)]
    )
    line = json.dumps({"event": "signed", "execution": chance.randbytes(32).hex(), "phase": 2})
    events = trace_of(lambda: known.find_secret_spans(line))
    functions = {event[0] for event in events if isinstance(event, tuple)}
    assert Prefilter.rules_out.__name__ in functions
    assert Haystack.find.__name__ not in functions


def test_secret_is_found_at_any_position_of_binary_data() -> None:
    chance = random.Random(2)
    every_byte = bytes(chance.sample(range(256), 256))
    keys = [every_byte[start : start + 32] for start in range(0, 256, 32)]
    for key in (*keys, PASSPHRASE.encode(), b"correct horse, battery"):
        known = KnownSecrets()
        known.register("key", [Secret(key)])
        for start in range(17):
            text = (chance.randbytes(start) + key + chance.randbytes(start % 3)).decode("latin-1")
            assert known.find_secret_spans(text) == [(start, start + len(key))]


def test_key_in_the_user_name_of_an_endpoint_is_redacted() -> None:
    message = "bad key a1b2c3d4e5 in Basic YTFiMmMzZDRlNTo="
    assert redact_secrets("https://a1b2c3d4e5@rpc.example", message) == "bad key … in Basic …="


def test_long_endpoint_error_is_cut_without_leaving_a_part_of_a_key() -> None:
    message = "." * (MAX_MESSAGE_LENGTH - 9) + "a1b2c3d4e5" * 1_000
    assert redact_secrets("https://rpc.example/a1b2c3d4e5", message).strip(".") == "…"


async def test_long_text_is_cut_before_a_secret_that_spans_the_limit() -> None:
    known = KnownSecrets(budget := CpuBudget(1))
    known.register("key", [Secret(PASSPHRASE)])
    assert await shorten_untrusted(f"key {PASSPHRASE}", 12, known, budget) == "key …"
    assert await shorten_untrusted(f"key {PASSPHRASE}", 3, known, budget) == "key"
    assert await check_result(bytes(4_000), (), known) == bytes(4_000)
    with pytest.raises(HandlerError):
        await check_result(bytes(4_000) + PASSPHRASE.encode(), (), known)
