"""Requests a signed cross-chain report from an aggregator, for relaying a result manually."""

import json
from collections.abc import Sequence
from typing import NamedTuple

from hourglass.certificate.certification import is_canonical_certificate
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.monitoring.status_client import build_request
from hourglass.reasons import Reason
from hourglass.runtime.http_fetch import fetch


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


REPORT_SIGNING_TIMEOUT_S = 70.0
"""How long an aggregator may take to collect the operators' signatures of a report."""


def fetch_report(url: str, chain_id: int, result: DeliveryArguments, token: str) -> tuple[bytes, bytes] | str:
    """Request a cross-chain report from an aggregator. Return the report and its certificate, or an error message."""
    body = {"phase": result.phase_index, "number": result.number, "result": "0x" + result.result.hex()}
    http_request = build_request(f"{url}/executions/0x{result.execution_id.hex()}/reports", token)
    http_request.data = json.dumps(body | {"chain_id": chain_id}).encode("ascii")
    try:
        match parse_json(
            fetch(http_request, REPORT_SIGNING_TIMEOUT_S, 2 * REPORT_SIGNING_TIMEOUT_S, any_status=True)
        ):
            case {"report": str(report), "certificate": str(certificate)}:
                return bytes.fromhex(report[2:]), bytes.fromhex(certificate[2:])
            case {"reason": str(code), "detail": str(detail)}:
                return f"{code}: {detail}"
            case _:
                return "the aggregator serves no destination chain"
    except (OSError, ValueError, RecursionError) as error:
        return f"no valid response: {type(error).__name__}"
