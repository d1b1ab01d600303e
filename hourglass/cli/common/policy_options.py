"""Options of the commands that deploy a policy or a consumer with one."""

from dataclasses import dataclass
from typing import Annotated

import typer

from hourglass.cli.common.arguments import parse_duration_option
from hourglass.errors import DefinitionError
from hourglass.settings.hex_text import try_decode_hex
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WORD_BYTES
from hourglass.workflow.phase_arguments import parse_threshold

MAX_SECONDS = 2**32 - 1
MAX_CHANGE_BPS = 2**16 - 1

ReleaseOption = Annotated[
    str | None, typer.Option(metavar="DIGEST", help="A release's digest: 0x and 64 hex digits.")
]
PolicyOption = Annotated[
    str | None,
    typer.Option(
        "--policy",
        metavar="ADDRESS",
        help="The trust policy on the contract's chain, from `hourglass deploy policy`. Without one, the creator's key "
        "alone can decide what the contract receives.",
    ),
]
PhaseOption = Annotated[
    str | None,
    typer.Option(
        "--phase",
        help="With --policy: the phase whose results are accepted. Optional if only one phase fits.",
    ),
]
InputOption = Annotated[
    str,
    typer.Option(
        "--input",
        help="With --policy: the only accepted input, as text, 0x-prefixed hex or @FILE. `*` accepts any input, and "
        "needs a policy that lists its starters.",
    ),
]
ConnectOption = Annotated[
    bool,
    typer.Option(
        "--connect",
        help="With --policy: make the contract the phase's consumer in the latest version now, as its creator. The "
        "next registration follows `deliver_to` again.",
    ),
]
MaxChangeOption = Annotated[
    str | None,
    typer.Option(
        metavar="PERCENT/DURATION",
        help="With --policy: the largest move of the price per period, such as 10%/1h. Default: no limit.",
    ),
]
StaleAfterOption = Annotated[
    str | None,
    typer.Option(
        metavar="DURATION", help="With --policy: reads revert once the price is this old. Default: never."
    ),
]
NonPositiveOption = Annotated[
    bool, typer.Option("--allow-non-positive", help="With --policy: accept zero and negative values.")
]


@dataclass(frozen=True, slots=True)
class BoundOptions:
    """The options that set a feed's bounds, as the user typed them."""

    max_change: str | None
    stale_after: str | None
    allows_non_positive: bool

    def parse(self, max_age_s: int) -> tuple[int, int, int, int, bool]:
        """Return the contract's `BoundedPrices.Bounds`. Raises ConfigError."""
        change, period_s = (0, 0) if self.max_change is None else _parse_change(self.max_change)
        if change and self.allows_non_positive:
            raise invalid_config_error(
                "--max-change is a share of a positive price, so it cannot be combined with --allow-non-positive."
            )
        stale_s = 0 if self.stale_after is None else parse_period(self.stale_after, "--stale-after")
        return max_age_s, stale_s, change, period_s, self.allows_non_positive


def parse_period(text: str, option: str) -> int:
    """Parse a positive duration that fits a contract's uint32. Raises ConfigError."""
    seconds = parse_duration_option(text, option)
    if not 1 <= seconds <= MAX_SECONDS:
        raise invalid_config_error(f"{option} {text}: expected 1 to {MAX_SECONDS:,} seconds.")
    return seconds


def parse_release(text: str | None) -> bytes | None:
    """Parse --release. Raises ConfigError."""
    if text is None:
        return None
    digest = try_decode_hex(text)
    if digest is None or len(digest) != WORD_BYTES:
        raise invalid_config_error(f"--release {text}: expected 0x and 64 hex digits.")
    return digest


def require_policy_for(policy: str | None, **options: object) -> None:
    """Raise ConfigError if one of these options is set although there is no policy."""
    given = [name for name, value in options.items() if value]
    if policy is None and given:
        raise invalid_config_error(
            f"--{given[0].replace('_', '-')} needs --policy: deploy one with `hourglass deploy policy`."
        )


def _parse_change(text: str) -> tuple[int, int]:
    share, _, period = text.partition("/")
    try:
        change = parse_threshold(share, "--max-change") if period else 0
    except DefinitionError:
        change = 0
    if not 1 <= change <= MAX_CHANGE_BPS:
        raise invalid_config_error(
            f"--max-change {text}: expected 0.01% to {MAX_CHANGE_BPS / 100}% and a period, such as 10%/1h."
        )
    return change, parse_period(period, "--max-change")
