"""`hourglass avs check`: grades a live deployment."""

from typing import Annotated

import typer

from hourglass.avs.log_cache import LogCache
from hourglass.avs.planning.discovery import open_deployment
from hourglass.checks.results import Grade
from hourglass.cli.avs.files import DEFAULT_AVS_FILE, AvsFile, load_avs
from hourglass.cli.common.duration_options import duration_option
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, Output
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import TerminalProgress
from hourglass.settings.quantities import parse_amount_with_unit
from hourglass.settings.usage_errors import invalid_config_error

SUMMARIES = {
    Grade.A: "everything passes.",
    Grade.B: "one or two warnings or unknown results.",
    Grade.C: "several warnings or unknown results.",
    Grade.D: "the AVS is unsafe, or cannot do part of its work.",
    Grade.F: "the AVS is not deployed.",
}


async def check(
    file: AvsFile = DEFAULT_AVS_FILE,
    value_at_risk: Annotated[
        str | None,
        typer.Option(
            metavar="AMOUNT",
            help="The most that false results could take from consumers, in the unit of `min_stake`, such as "
            "`500 ether`. Default: unknown.",
        ),
    ] = None,
    strict: Annotated[bool, typer.Option("--strict", help="Exit with 1 for every grade but A.")] = False,
    check_timeout: Annotated[
        float, duration_option(help="Seconds after which a check's result is unknown.")
    ] = 120,
    output: Output = Format.table,
) -> None:
    """Grade a live AVS: its roles, admission, stake, operator tables, funds and contract versions. Needs no key.

    The grades and exit codes are those of `hourglass doctor`: 0 for A to C, and 1 for D and F. An unknown result counts
    as a warning, so it rules out an A.
    """
    from hourglass.checks.avs.checks import run_checks
    from hourglass.cli.doctor.app import report

    value = None if value_at_risk is None else _parse_amount(value_at_risk)
    async with open_deployment(*load_avs(file), LogCache.of_user(print_note)) as deployment:
        findings = await run_checks(deployment, value, check_timeout, TerminalProgress())
    if report(findings, output, SUMMARIES) is not Grade.A and strict:
        raise typer.Exit(Exit.FAILED)


def _parse_amount(text: str) -> int:
    try:
        # A bare number would be read as wei, and almost any stake would then pass.
        return parse_amount_with_unit(text)
    except ValueError:
        raise invalid_config_error(
            f"--value-at-risk {text}: expected an amount with a unit, such as `500 ether`."
        ) from None
