"""Converts a schedule's revert data or limits to the reason why no execution is started."""

from hourglass.chain.encoding.catalogue import decode_bundled_error
from hourglass.chain.encoding.decoding import format_contract_error
from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.extensions.schedules.contracts.port import SpendingLimits, StartRejection
from hourglass.reasons import Reason

TERMINAL_ERRORS = frozenset(
    {"NotDue", "AlreadyStarted", "OtherEvent", "NothingToRestart", "RestartWindowClosed", "PayloadTooLarge"}
    | {"NoNewerTable"}
)
OBSTACLES = {"DepositTooSmall": "deposit", "DailyLimitReached": "daily_limit", "GasTooDear": "gas_price"}
"""The names of the errors that share the reason code `schedule_unpaid`."""


def name_obstacle(rejection: StartRejection) -> str:
    """Return the cause of a rejected start, as a metric's label."""
    return OBSTACLES.get(rejection.detail.partition("(")[0], rejection.reason.code)


def decode_start_revert(data: bytes) -> StartRejection:
    """Decode the revert data of `start` or `pay` into a `StartRejection`."""
    name, fields = decode_bundled_error(data) or ("an unknown error", (data[:32],))
    return StartRejection(
        reason_for_contract_error(name, fields),
        format_contract_error(name, fields),
        is_over=name in TERMINAL_ERRORS,
    )


def format_unpaid_starts(count: int) -> str:
    """Return an error text that says how many starts a schedule has not reimbursed.

    The text is formatted like a contract error. Unpaid starts occur only with the first release of the contract.
    """
    return f"StartsUnpaid({count})"


def check_gas_price(gas_price_wei: int, limits: SpendingLimits) -> StartRejection | None:
    """Return a rejection if the gas price exceeds the maximum that the schedule reimburses, otherwise None."""
    if gas_price_wei <= limits.max_gas_price_wei:
        return None
    return StartRejection(Reason.SCHEDULE_UNPAID, f"GasTooDear({gas_price_wei}, {limits.max_gas_price_wei})")
