"""Fetches what the network's aggregators know about an execution."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

from hourglass.monitoring.status_client import fetch_records
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.workflow.identifiers import ExecutionId


def fetch_reports(kind: str, network: NetworkConfig, execution_id: ExecutionId) -> list[dict[str, Any]]:
    """Fetch one section of an execution's records, such as "approvals", from every aggregator that responds."""
    token = read_access_token(network)
    return [
        record
        for url in network.aggregators
        for record in fetch_records(kind, url, execution_id, token) or ()
    ]


def fetch_phase_reports(network: NetworkConfig, execution_id: ExecutionId) -> list[dict[str, Any]]:
    """Fetch the reports on an execution's phases from all aggregators.

    Every aggregator is asked, because each phase may be led by a different one. The result lists the aggregators in the
    reverse of their configured order.
    """
    token = read_access_token(network)
    urls = network.aggregators[::-1]
    with ThreadPoolExecutor() as executor:
        responses = executor.map(lambda url: fetch_records("phases", url, execution_id, token), urls)
        return [phase for phases in responses for phase in phases or ()]
