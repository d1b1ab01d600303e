"""Lets any party's `hourglass avs join` restore the work of an AVS whose aggregators do not refresh its tables."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from hourglass.avs.membership.joining import Wait
from hourglass.avs.membership.late_tables import LateTable, find_late_tables
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.transactions.account import SigningAccount
from hourglass.cli.avs.operator_calls import require_consent_to
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import create_payer
from hourglass.errors import ChainError
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.progress import Progress
from hourglass.operations.safe_mode import is_for_safe
from hourglass.reasons import Reason

REMEDY = (
    "Any account with ether can send the refresh: "
    "`hourglass avs join INVITATION --as payer --key FILE --rpc-url URL`."
)
SAFE_NOTE = (
    "A Safe's batch omits the refresh, because the whole batch would revert if someone else sent it first."
)


@dataclass(slots=True)
class RefreshRun:
    """The refreshes of one run of the command."""

    source: EvmChain
    config: ChainConfig
    open_account: Callable[[], Awaitable[SigningAccount | None]]
    """Returns the party's account, if this machine has its key. It is called only if a refresh is overdue."""
    yes: bool
    progress: Progress
    sent: list[str] = field(default_factory=list)

    async def send_overdue(self) -> list[Wait]:
        """Send what `find_late_tables` finds, and return a wait for each refresh that remains.

        Raises ChainError or ConfigError.
        """
        try:
            late = await await_with_progress("Checking the tables' age", find_late_tables(self.source))
        except ChainError as error:
            return [
                Wait("refresh", f"Whether a refresh of the operator tables is overdue is unknown: {error}")
            ]
        if not late:
            return []
        if is_for_safe():
            return _list_waits(late, f"{SAFE_NOTE} {REMEDY}")
        # Commands send no private transactions, so an aggregator with that setting needs another account.
        if self.config.send_rpc_url is not None or (account := await self.open_account()) is None:
            return _list_waits(late, REMEDY)
        return await self._send(late, account)

    async def _send(self, late: list[LateTable], account: SigningAccount) -> list[Wait]:
        funding = f"Send ether for gas to {account.address} on chain {self.source.chain_id}, and retry."
        if not await self.source.balance(account.address):
            return _list_waits(late, funding)
        payer = create_payer(account, self.source, NetworkConfig(chain=self.config), self.progress)
        for table in late:
            print_note(table.state)
        require_consent_to([table.step for table in late], payer, self.yes)
        for index, table in enumerate(late):
            try:
                is_sent = await table.send_refresh(payer)
            except ChainError as error:
                if error.reason is not Reason.INSUFFICIENT_FUNDS:
                    raise
                return _list_waits(late[index:], funding)
            if is_sent:
                self.sent.append(table.step.description)
            else:
                print_note(
                    f"Someone else has refreshed the table of operator set {table.operator_set.number}."
                )
        return []


def _list_waits(late: list[LateTable], remedy: str) -> list[Wait]:
    return [Wait("refresh", f"{table.state} {remedy}") for table in late]
