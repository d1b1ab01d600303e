"""Requests a signed cross-chain report from an aggregator, for relaying a result manually."""

from collections.abc import Sequence
from typing import NamedTuple

from hourglass.certificate.certification import is_canonical_certificate
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.extensions.delivery.status_client import fetch_report
from hourglass.reasons import Reason


class SignedReport(NamedTuple):
    """The arguments of `RemoteDeliveries.deliver` on the destination chain. Any account may call it and pay the gas."""

    report: bytes
    certificate: bytes


def fetch_signed_report(
    aggregators: Sequence[str], token: str, chain_id: int, arguments: DeliveryArguments
) -> SignedReport:
    """Return the report from the first aggregator that provides it. Raises ConfigError(CALL_REFUSED) if all fail."""
    errors = []
    for url in aggregators:
        response = fetch_report(url, chain_id, arguments, token)
        if not isinstance(response, str):
            if is_canonical_certificate((signed := SignedReport(*response)).certificate):
                return signed
            response = "the certificate is not a canonical ABI encoding"
        errors.append(f"{url}: {response}")
    detail = "; ".join(errors) or "The `aggregators` list is empty."
    raise ConfigError(Reason.CALL_REFUSED, f"No aggregator returned a signed report. {detail}")
