"""Reads what the workflows of `hourglass dev` declare, without executing a project's files in this process."""

import os
import pickle
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from hourglass.cli.local.dev_output import (
    warn,
)
from hourglass.cli.local.plan import (
    operator_sets_of,
)
from hourglass.localnet.default_stakes import required_stake_of
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.preflight import check_project
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.handler.permissions import Permissions

if TYPE_CHECKING:
    from hourglass.localnet.deployment import OperatorSetRef


@dataclass(frozen=True, slots=True)
class Preview:
    """The workflows' requirements, which a local network needs before it starts."""

    operator_sets: tuple[OperatorSetRef, ...]
    permissions: list[Permissions]
    """The declared permissions of each workflow."""
    required_stake: int
    """The stake that the workflows and the project's policies require, or 0 outside a project."""
    outlines: Outlines | None
    """None outside a project."""
    doubts: list[str]
    """The warnings about the workflows and the project file."""


def preview_workflows(
    served: tuple[str, ...], folder: Path | None, *, is_fork: bool, has_destination: bool
) -> Preview:
    """Load and check the workflows and the project, and print their warnings, even if a check then raises."""
    doubts: list[str] = []
    read = partial(_read_preview, served, folder, doubts, is_fork=is_fork, has_destination=has_destination)
    try:
        # A project's addresses are not final yet, and a module that this process imported would keep its placeholders.
        preview = call_in_child(read) if folder else read()
        doubts = preview.doubts
    finally:
        for text in doubts:
            warn(text)
    return preview


def _read_preview(
    served: tuple[str, ...], folder: Path | None, doubts: list[str], *, is_fork: bool, has_destination: bool
) -> Preview:
    """Build the preview. Each warning is added to `doubts` at once, so that the caller has it after an exception."""
    workflows = [load_workflow(spec) for spec in served]
    doubts.extend(text for workflow in workflows for text in workflow._doubts)
    required_stake = 0
    outlines = None
    if folder is not None:
        resolved = ResolvedProject.offline(folder, Outlines(folder, reuses_imports=True))
        config = resolved.config
        resolved = replace(resolved, is_local=True)
        resolved.deployable_policies(lambda _: None)  # loads their outlines
        entries = *config.contracts, *(() if is_fork else config.stand_ins)
        check_project(resolved, config.all_contracts, entries, doubts.append)
        if has_destination and (section := config.destination_contracts):
            check_project(resolved, section, section, lambda _: None)
        required_stake = required_stake_of(workflows, config)
        outlines = replace(resolved.outlines, reuses_imports=False)
    operator_sets = operator_sets_of(served)
    permissions = [workflow.permissions for workflow in workflows]
    return Preview(operator_sets, permissions, required_stake, outlines, doubts)


def call_in_child[T](function: Callable[[], T]) -> T:
    """Return the result of calling the function in a forked process. Call this before starting threads.

    If the child fails, the function runs in this process, so that its exception reaches the caller unchanged.

    `hourglass dev` plans its network before it deploys the project's contracts, and needs the workflows again with the
    deployed addresses. A second execution in one process would repeat side effects, such as registering a metric.
    """
    sys.stdout.flush()
    read_end, write_end = os.pipe()
    if (child := os.fork()) == 0:
        try:
            # The parent shows the output of its own import.
            silent = os.open(os.devnull, os.O_WRONLY)
            os.dup2(silent, 1)
            os.dup2(silent, 2)
            with os.fdopen(write_end, "wb") as pipe:
                pickle.dump(function(), pipe)
        finally:
            os._exit(0)
    os.close(write_end)
    try:
        with os.fdopen(read_end, "rb") as pipe:
            result: T = pickle.load(pipe)
    except EOFError, pickle.UnpicklingError:
        return function()
    finally:
        os.waitpid(child, 0)
    return result
