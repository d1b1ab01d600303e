"""The work of searching for a secret does not depend on how much of it the text contains."""

import gc
import random
import re
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

import pytest

from hourglass.chain.endpoints.urls import MAX_MESSAGE_LENGTH, redact_secrets
from hourglass.errors import HandlerError
from hourglass.runtime.cpu_budget import CpuBudget
from hourglass.secrets.escapes import escape_tolerant_pattern
from hourglass.secrets.known import KnownSecrets, Secret
from hourglass.secrets.oblivious import replace_secret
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
