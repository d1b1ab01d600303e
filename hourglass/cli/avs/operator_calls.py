"""Shows the transactions of joining or leaving, asks for consent, and sends them."""

from collections.abc import Sequence

from hourglass.avs.membership.joining import OperatorCall, send_operator_calls
from hourglass.avs.networks import BUILT_IN
from hourglass.cli.common.confirmation import require_consent
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.operations.payer import Payer


async def send_with_consent(calls: Sequence[OperatorCall], payer: Payer, yes: bool) -> list[str]:
    """Send the calls in order, and return their descriptions. Raises ChainError or ConfigError."""
    require_consent_to(calls, payer, yes)
    await send_operator_calls(payer, calls)
    return [step.description for step in calls]


def require_consent_to(calls: Sequence[OperatorCall], payer: Payer, yes: bool) -> None:
    """Show the calls, and exit as `require_consent` does unless the user agrees."""
    chain_id = payer.chain.chain_id
    lines = [f"Transactions from {payer.address} on chain {chain_id}. They transfer no ether and no tokens."]
    for number, step in enumerate(calls, 1):
        lines.append(
            f"  {number}. {step.contract.title().replace('_', '')} {step.call.to}: {step.description}."
        )
    for line in lines:
        print_note(sanitize_for_terminal(line))
    if chain_id not in BUILT_IN:
        print_warning(
            f"EigenLayer's addresses on chain {chain_id} are not built in. Verify these with another source."
        )
    require_consent("Send these transactions?", yes)
