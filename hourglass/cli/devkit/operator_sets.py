"""A DevKit project's operator sets and their members. Does no I/O."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from hourglass.cli.devkit.accounts import find_keystore
from hourglass.cli.devkit.context import CONTEXTS_FOLDER, DevkitContext, ProjectSettings, RoleOperator
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.encoding.abi import encode


def operator_sets(project: ProjectSettings) -> dict[str, Any]:
    """Build the output of the `getOperatorSets` script: the operator sets that DevKit must create."""
    return {
        "operator_sets": [
            {
                "operator_set_id": entry.id,
                "curve_type": entry.curve_type,
                "strategies": [{"strategy": strategy} for strategy in entry.strategies],
            }
            for entry in project.operatorSets
        ]
    }


def executors_by_set(context: DevkitContext, project: ProjectSettings) -> dict[int, Sequence[RoleOperator]]:
    """Return the members of each set that runs phases. Raises ConfigError(INVALID_CONFIG) for an empty set."""
    members: dict[int, Sequence[RoleOperator]] = {project.executor.operatorSetId: project.executor.operators}
    for number in project.workflow.operator_sets:
        project.curve_of(number)  # raises if DevKit would not create the set
        joined = [
            executor
            for executor in project.executor.operators
            if any(
                keystore.operatorSet == number for keystore in context.operator(executor.address).keystores
            )
        ]
        if not joined:
            raise invalid_config_error(
                f"workflow.operator_sets lists set {number}, but no executor has a key for it. Add an entry with "
                f"`operatorSet: {number}` to an executor's `keystores` in {CONTEXTS_FOLDER / context.name}.yaml."
            )
        members.setdefault(number, joined)
    return members


def operator_registrations(context: DevkitContext, project: ProjectSettings) -> dict[str, Any]:
    """Build the output of the `getOperatorRegistrationMetadata` script.

    Each entry has an operator, its operator set, and its ABI-encoded socket address in hex without 0x. Raises
    ConfigError for an operator that is not in the context, or whose key EigenLayer would reject.
    """
    executors = executors_by_set(context, project)
    if project.workflow.operator_sets and project.workflow.verifier == "eigenlayer":
        _require_separate_keys(context, project, executors)
    return {
        "operator_registrations": [
            {
                "address": context.operator(operator.address).address,
                "operator_set_id": number,
                "payload": encode(["string"], [operator.socket]).hex(),
            }
            for number, operators in (
                (project.aggregator.operatorSetId, project.aggregator.operators),
                *executors.items(),
            )
            for operator in operators
        ]
    }


def _require_separate_keys(
    context: DevkitContext, project: ProjectSettings, executors: Mapping[int, Sequence[RoleOperator]]
) -> None:
    sets: dict[Path, int] = {}
    for number, members in executors.items():
        for member in members:
            path, _ = find_keystore(context.operator(member.address), number, project.key_kind(number))
            if sets.setdefault(path, number) != number:
                raise invalid_config_error(
                    f"{path} is the key for operator sets {sets[path]} and {number}, but EigenLayer registers a key "
                    f"only once. Name another keystore in {CONTEXTS_FOLDER / context.name}.yaml."
                )
