"""What brings a result to another chain by hand: an aggregator has operators sign it."""

from collections.abc import Sequence
from typing import NamedTuple

from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.extensions.delivery.status_client import ask_report
from hourglass.reasons import Reason


class SignedReport(NamedTuple):
    """The arguments of `RemoteDeliveries.deliver` on the other chain. Anybody may call it, and pays for it."""

    report: bytes
    certificate: bytes


def signed_report(
    aggregators: Sequence[str], token: str, chain_id: int, arguments: DeliveryArguments
) -> SignedReport:
    """The report from the first aggregator that has it. Raises ConfigError(CALL_REFUSED) if none does."""
    errors = []
    for url in aggregators:
        found = ask_report(url, chain_id, arguments, token)
        if not isinstance(found, str):
            return SignedReport(*found)
        errors.append(f"{url}: {found}")
    detail = "; ".join(errors) or "None is named in `aggregators`."
    raise ConfigError(Reason.CALL_REFUSED, f"No aggregator had operators sign the result. {detail}")
