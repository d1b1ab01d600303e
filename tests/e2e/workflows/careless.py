"""A handler that lets its operator's secrets slip, in the way that the payload names."""

import base64
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from hourglass import Context, Weighed, Workflow, reducer

careless, foreign = Workflow("careless"), Workflow("foreign")
LOGGED_CHARACTERS = 2_000


@reducer("careless/1")
def first(observations: Sequence[Weighed[str]]) -> str:
    value = min(observation.value for observation in observations)
    return os.environ["SOURCE_API_KEY"] if value == "reduce" else value


@careless.coordination(operator_set=1, threshold="100%", timeout=600, reduce=first)
async def observe(ctx: Context) -> str:
    key = os.environ["SOURCE_API_KEY"]
    match ctx.payload:
        case b"raise":
            sys.stdout.write(f"sending Basic {base64.b64encode(f'me:{key}'.encode()).decode()}\n")
            raise ValueError(f"Invalid header value {key.encode()!r}")
        case b"raise at length":
            raise ValueError(key.rjust(LOGGED_CHARACTERS - len("ValueError: ") + 5, "."))
        case b"return":
            return f"ok: {key.encode().hex()}"
        case b"key file":
            return Path(os.environ["READS"]).read_text().strip()  # noqa: ASYNC240
        case b"reduce":
            return "reduce"
        case _:
            return f"{os.environ['PAIR']} from {os.environ['FEED']}"


@foreign.immediate(operator_set=2, threshold="100%", timeout=600)
async def perform(ctx: Context) -> bytes:
    """Defines the phase that `foreign_performer.py` executes."""
    return ctx.payload
