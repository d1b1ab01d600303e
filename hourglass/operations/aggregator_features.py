"""Checks that the network's aggregators can run a workflow, before it is registered."""

import asyncio

from hourglass.monitoring.status_client import fetch_status
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.alarms import UNTIL_FEATURE
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.definition_warnings import Finding, Severity
from hourglass.workflow.series import alarm_plan_of, depth_of
from hourglass.workflow.tick_depth import DEPTH_FEATURE, read_delay_s

RULE = "unchecked_aggregators"


async def check_aggregators(network: NetworkConfig, definition: WorkflowDefinition) -> list[Finding]:
    """Return a warning if the workflow needs a feature, and some aggregators could not be asked about it.

    An aggregator that ignores a `depth` also gets a warning. Raises ConfigError if an aggregator would ignore alarms.
    """
    streams = [phase.name for phase in definition.phases if alarm_plan_of(phase)]
    if not streams:
        return []
    token, urls = read_access_token(network), network.aggregators
    statuses = await asyncio.gather(*(asyncio.to_thread(fetch_status, url, token) for url in urls))
    danger = f"Aggregators of release 0.6.0 or earlier would ignore the alarms of phase {streams[0]!r}"
    depth = max(depth_of(phase) for phase in definition.phases if alarm_plan_of(phase))
    findings = []
    for url, status in zip(urls, statuses, strict=True):
        features = (status or {}).get("features")
        if status is not None and not (isinstance(features, list) and UNTIL_FEATURE in features):
            raise invalid_config_error(f"{danger}, and {url} is one of them: ask its operator to upgrade.")
        if depth and isinstance(features, list) and DEPTH_FEATURE not in features:
            text = (
                f"The aggregator {url} runs release 0.7.0, which ignores `depth`. It gives an action up to "
                f"{read_delay_s(depth)} s less to take effect before the same alarm acts again: ask its operator to "
                "upgrade."
            )
            findings.append(Finding(Severity.WARNING, "outdated_aggregator", text))
    silent = [url for url, status in zip(urls, statuses, strict=True) if status is None]
    if urls and not silent:
        return findings
    cause = f"{', '.join(silent)} returned no status" if urls else "the network file has no `aggregators`"
    return [
        *findings,
        Finding(Severity.WARNING, RULE, f"{danger}, and {cause}: ask the AVS which release they run."),
    ]
