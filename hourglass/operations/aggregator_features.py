"""Checks that the network's aggregators can run a workflow, before it is registered."""

import asyncio

from hourglass.monitoring.status_client import fetch_status
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.alarms import UNTIL_FEATURE
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.definition_warnings import Finding, Severity
from hourglass.workflow.series import alarm_plan_of

RULE = "unchecked_aggregators"


async def check_aggregators(network: NetworkConfig, definition: WorkflowDefinition) -> list[Finding]:
    """Return a warning if the workflow needs a feature, and some aggregators could not be asked about it.

    Raises ConfigError if an aggregator lacks the feature.
    """
    streams = [phase.name for phase in definition.phases if alarm_plan_of(phase)]
    if not streams:
        return []
    token, urls = read_access_token(network), network.aggregators
    statuses = await asyncio.gather(*(asyncio.to_thread(fetch_status, url, token) for url in urls))
    danger = f"Aggregators of release 0.6.0 or earlier would ignore the alarms of phase {streams[0]!r}"
    for url, status in zip(urls, statuses, strict=True):
        features = (status or {}).get("features")
        if status is not None and not (isinstance(features, list) and UNTIL_FEATURE in features):
            raise invalid_config_error(f"{danger}, and {url} is one of them: ask its operator to upgrade.")
    silent = [url for url, status in zip(urls, statuses, strict=True) if status is None]
    if urls and not silent:
        return []
    cause = f"{', '.join(silent)} returned no status" if urls else "the network file has no `aggregators`"
    return [Finding(Severity.WARNING, RULE, f"{danger}, and {cause}: ask the AVS which release they run.")]
