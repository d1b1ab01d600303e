"""Converts a workflow's review to the JSON of `hourglass workflow validate`."""

from typing import Any

from hourglass.cli.workflow.review import WorkflowReview
from hourglass.extensions.costs.executions import MonthlyCosts
from hourglass.operations.review.network_checks import Costs
from hourglass.workflow.authoring.stake_tolerance import (
    StakeTolerance,
)
from hourglass.workflow.review.definition_warnings import Finding
from hourglass.workflow.rules import LATEST_RULES, Rules, list_missing_protections


def as_json(report: WorkflowReview) -> dict[str, Any]:
    """Convert a review to the JSON output of `workflow validate`."""
    network_review = report.network_review
    return {
        "workflow": report.name,
        "valid": not report.count("error"),
        "errors": report.count("error"),
        "warnings": report.count("warning"),
        "findings": [_finding_as_json(finding) for finding in report.findings if finding.phase is None],
        "phases": _phases_as_json(report),
        "network": None
        if report.network is None
        else {"chain id": report.network.chain.chain_id, "state machine": report.network.chain.state_machine},
        "starts": report.starts,
        "structs": report.structs,
        "creator": None if report.creator is None else str(report.creator),
        "costs": None if network_review is None else _costs_as_json(network_review.costs),
        "month": _month_as_json(report.month, has_fees=report.currency is not None),
        "forecast": None if report.funding is None else report.funding.as_json(),
        "rules": None if report.rules is None else _rules_as_json(report.rules),
    }


def _rules_as_json(rules: Rules) -> dict[str, Any]:
    return {"version": int(rules), "latest": int(LATEST_RULES), "lacks": list_missing_protections(rules)}


def _month_as_json(month: MonthlyCosts | None, has_fees: bool) -> dict[str, Any] | None:
    if month is None:
        return None
    return {
        "executions": month.executions,
        "idle gas": month.idle.gas,
        "settlement gas": month.settlement_gas,
        "idle fees": str(month.idle.fee) if has_fees else None,
        "gas per action": None if month.action is None else month.action.gas,
        "fees per action": str(month.action.fee) if has_fees and month.action is not None else None,
    }


def _phases_as_json(report: WorkflowReview) -> list[dict[str, Any]]:
    if report.definition is None:
        return []
    network_review = report.network_review
    return [
        {
            "phase": index,
            "name": phase.name,
            "type": phase.phase_type.name,
            "stored": "hash" if phase.hash_only else "bytes",
            "operator set": None if network_review is None else str(network_review.operator_sets[index]),
            "submission gas": None if network_review is None else network_review.submission_gas[index],
            "consumer": None if phase.consumer is None else str(phase.consumer.account),
            "consumer gas limit": None if phase.consumer is None else phase.consumer.gas_limit,
            "delivery gas": None
            if network_review is None or phase.consumer is None
            else network_review.delivery_gas,
            "solidity type": report.solidity_type(index),
            "reducer": _tolerance_as_json(report.tolerances.get(index)),
            "findings": [_finding_as_json(finding) for finding in report.findings if finding.phase == index],
        }
        for index, phase in enumerate(report.definition.phases)
    ]


def _tolerance_as_json(tolerance: StakeTolerance | None) -> dict[str, Any] | None:
    if tolerance is None:
        return None
    return {
        "name": tolerance.reducer,
        "moved by": tolerance.moved_by.value,
        "tolerated stake bps": tolerance.bps,
        "halting stake bps": tolerance.halting_bps,
        "text": tolerance.text,
    }


def _finding_as_json(finding: Finding) -> dict[str, str]:
    return {"severity": finding.severity.value, "rule": finding.rule, "text": finding.text}


def _costs_as_json(costs: Costs) -> dict[str, Any]:
    prices = costs.prices
    return {
        "register gas": costs.register_gas,
        "set consumers gas": costs.consumers_gas,
        "store hashes gas": costs.hashes_gas,
        "execute gas": costs.execute_gas,
        "fees": None
        if prices is None
        else {
            "token": None if prices.currency.token is None else str(prices.currency.token),
            "register": str(prices.register),
            "execute": str(prices.execute),
        },
    }
