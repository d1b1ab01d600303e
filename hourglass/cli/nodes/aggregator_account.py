"""`hourglass aggregator change-account`: moves an aggregator to another account."""

from collections.abc import Sequence
from functools import partial
from typing import Any

import typer

from hourglass.chain.transactions.account import SigningAccount
from hourglass.cli.common.confirmation import require_consent
from hourglass.cli.common.context import Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.sending import create_payer
from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.operations.admin.aggregator_accounts import change_aggregator_account
from hourglass.operations.admin.stale_deposits import StaleDeposit
from hourglass.operations.safe_mode import is_for_safe
from hourglass.settings.usage_errors import unusable_key_error
from hourglass.workflow.identifiers import Address

NEXT_STEP_AFTER_LISTING = (
    "Admit the new account to the bus with `hourglass bus init`. Set the new account's key and bus.nk in "
    "aggregator.yaml. Then stop the aggregator, and run this command again."
)
POOLED_PAY_NOTE = (
    "It cannot be moved. Each payout goes to the listed aggregators that have recently sent a result, so finish the "
    "move soon after a payout."
)
GAS_DEPOSITS_NOTE = (
    "Gas deposits on destination chains, and those from release 0.8.0 or earlier, pay only the accounts that they "
    "list. Ask their authors to run `hourglass release publish` again, once the new account is listed. Only the "
    "chains in the network file were checked for such deposits."
)
NEXT_STEP_WHILE_WAITING = (
    "Nothing was changed, because a gas deposit would pay no aggregator after the move. Keep the aggregator running "
    "with its old account, and run this command again once the authors have published. If the old key is stolen or "
    "a deposit is abandoned, pass --force."
)
NEXT_STEP_AFTER_MOVE = "Start the aggregator with the new account."


async def change_account(
    context: Context, former: SigningAccount, new: Address, yes: bool, output: Format, force: bool = False
) -> None:
    """Perform the next step of moving an aggregator to a new account, and show the step that follows."""
    if new == former.address:
        raise unusable_key_error(
            f"Both files contain the key of {new}: create a new key with `hourglass keys new`."
        )
    admin = await context.payer()
    former_payer = create_payer(former, admin.chain, admin.network, admin.progress)
    change = await change_aggregator_account(
        admin, former_payer, new, partial(require_consent, yes=yes), force
    )
    shown: dict[str, Any] = {"former account": str(former.address), "new account": str(new)}
    shown["gas deposits"] = GAS_DEPOSITS_NOTE
    if change.stale_deposits:
        shown["stale deposits"] = _show_deposits(change.stale_deposits, output)
    if change.is_waiting:
        show_record(output, shown | {"next": NEXT_STEP_WHILE_WAITING})
        raise typer.Exit(Exit.PENDING)
    if change.has_pooled_pay:
        shown["pooled pay"] = POOLED_PAY_NOTE
    if change.moved_wei is None:
        shown["next"] = NEXT_STEP_AFTER_LISTING
    else:
        if is_for_safe():
            shown["funds"] = (
                "Not moved, because that needs the old key's signature: run the command without --safe."
            )
        shown |= {"ether moved": format_units(change.moved_wei, ETHER_DECIMALS), "next": NEXT_STEP_AFTER_MOVE}
    if (call := change.admin_call) is not None:
        instruction = "Ask the state machine's admin to send this call, then run the command again."
        shown |= {"next": instruction, "to": str(call.to), "data": "0x" + call.data.hex()}
    show_record(output, shown)


def _show_deposits(deposits: Sequence[StaleDeposit], output: Format) -> object:
    if output is Format.json:
        return [
            {
                "chain id": deposit.chain_id,
                "sponsor": str(deposit.sponsor),
                "pays other aggregators": deposit.pays_others,
            }
            for deposit in deposits
        ]
    return "\n".join(
        f"{deposit.sponsor} on chain {deposit.chain_id} pays {'' if deposit.pays_others else 'only '}the old account."
        for deposit in deposits
    )
