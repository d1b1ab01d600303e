"""`Client.publish` and `Client.rollback`. Each imports its operation lazily, because that loads the bus client."""

import os
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from hourglass.errors import ConfigError
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.operations.progress import Progress
from hourglass.operations.registration import Registration
from hourglass.operations.safe_mode import is_for_safe
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

if TYPE_CHECKING:
    from hourglass.operations.releases.switching import Switch, SwitchOptions


@dataclass(frozen=True, slots=True)
class Rollout:
    """The outcome of `Client.publish` or `Client.rollback`.

    Attributes:
        digest: The release's digest, as 0x and 64 hex digits.
        project: The label that groups the project's releases.
        registrations: Each workflow's version that runs the release, by workflow name. Empty in a dry run, or if the
            client did not wait and a quorum or a trust policy is not ready yet.
        schedules: The addresses of the declared schedules, if `deposit` or `funding.schedules` was given.
        remaining: Sentences that say what is left to do, such as a schedule that a policy's owner must list.
            Empty if the rollout is complete.
        feeds: The address of each feed that `hourglass.yaml` declares and that exists, by name and chain ID.
        plan: The chain ID and the description of each step that `publish` planned. Empty if nothing differed.
    """

    digest: str
    project: str
    registrations: Mapping[str, Registration]
    schedules: tuple[str, ...]
    remaining: tuple[str, ...]
    feeds: Mapping[tuple[str, int], str] = field(default_factory=dict)
    plan: tuple[tuple[int, str], ...] = ()


class ReleaseMethods(ABC):
    """The methods of `Client` that change which release a creator's workflows run."""

    _network: NetworkConfig | None

    @property
    @abstractmethod
    def _payer(self) -> Payer: ...

    async def publish(
        self,
        folder: str | os.PathLike[str] = ".",
        *,
        deposit: str | None = None,
        renewal_deposit: str | None = None,
        project: str | None = None,
        mirrors: Sequence[str] = (),
        wait: bool = True,
        timeout_s: float = 600.0,
        force: bool = False,
        skip_policies: bool = False,
        trigger_sources: Sequence[str] | None = None,
        max_fee: str | None = None,
        dry_run: bool = False,
    ) -> Rollout:
        """Publish a project's code to operators and switch its workflows to it, like `hourglass release publish`.

        The method builds the bundle, uploads and announces it, proposes the definitions to their consumers' trust
        policies, and registers them once a stake quorum is ready. Running streams move to the new versions without a
        gap. The creator's executions that are still watching, with `watch` or `until`, are cancelled and restarted on
        them. After an error or an interruption, call the method again to resume.

        The plan is applied without a prompt. It pays the deposits of `feeds` and `funding` in `hourglass.yaml`,
        replaces the schedules of edited triggers, and stops removed triggers and workflows. To read it first, pass
        `dry_run`.

        The project's files are executed in this process, as they are on disk now. The bundle becomes public, and is
        uploaded even inside `as_safe`. The client must come from `from_network`.

        Args:
            folder: The folder that contains `hourglass.yaml`.
            deposit: Also create the declared schedules that do not exist yet, each with this much ether, such as "0.1".
            renewal_deposit: With `deposit`: if streams get new schedules, also add this much ether, in total, to the
                creator's renewal account.
            project: The label that groups the project's releases. Defaults to the label of the workflows' current
                release, or else the first workflow's name. Workflows of this label that the project lacks are stopped.
            mirrors: Up to four HTTPS URLs at which you host the bundle.
            wait: Wait for a quorum and for trust policies. If False, and always inside `as_safe`, register only if
                both are ready, and otherwise return a rollout without registrations.
            timeout_s: The maximum time to wait for a quorum, and again for a trust policy, in seconds.
            force: Register even if a scheduled stream would get gaps, a destination chain is unreachable, or no quorum
                is ready. New executions time out until one is.
            skip_policies: Register without proposing the definitions to their consumers' trust policies.
            trigger_sources: Addresses that may trigger CONDITIONAL phases. By default, each workflow keeps those of
                its latest version.
            max_fee: The maximum fee of each registration and each restarted execution, in ether or whole tokens.
            dry_run: Return the plan in `Rollout.plan`, and send and upload nothing.

        Returns:
            The release's digest, and the versions and schedules that run it.

        Raises:
            TimeoutError: A quorum, a trust policy or a stream's first value was not ready in time.
            ConfigError: The client is read-only or has no network file, an argument or the project is invalid, a policy
                or the state machine rejects a workflow, a stream would get a gap, or an execution could not be
                restarted.
            ReleaseError: The project cannot be bundled.
            DefinitionError: A workflow is invalid.
            BusError: The bus is unreachable, or rejected the upload of a release without mirrors.
            ChainError: An RPC request or a transaction failed.

        Example:
            ```python
            async with Client.from_network("network.yaml", on_progress=print) as client:
                rollout = await client.publish("rates", deposit="0.1")
                print(rollout.digest, rollout.registrations["rates"].version)
            ```
        """
        from hourglass.operations.releases.publishing import publish_project

        payer = self._release_payer()
        options = _switch_options(wait, timeout_s, force, skip_policies, trigger_sources, max_fee)
        switch = await publish_project(
            payer,
            Path(folder),
            options,
            project=project,
            mirrors=mirrors,
            deposit=deposit,
            renewal_deposit=renewal_deposit,
            isolates_imports=True,
            dry_run=dry_run,
        )
        return _finish(switch, options, payer.progress)

    async def rollback(
        self,
        digest: str | None = None,
        *,
        project: str | None = None,
        folder: str | os.PathLike[str] | None = None,
        wait: bool = True,
        timeout_s: float = 600.0,
        force: bool = False,
        skip_policies: bool = False,
        trigger_sources: Sequence[str] | None = None,
        max_fee: str | None = None,
    ) -> Rollout:
        """Register an earlier release's workflows and consumers as new versions, like `hourglass release rollback`.

        The method needs no source and runs none of the release's code. Policies and executions switch as with
        `publish`, and schedules stay as they are. A second call resumes the same rollback; to go further back, pass a
        digest.

        Args:
            digest: The release's digest, or at least its first 8 hex digits. Defaults to the previous release.
            project: The label of the project to roll back, if the account has published several.
            folder: The project's folder, whose `policies` also get the proposal. Pull feeds need this, because no
                workflow names them. Defaults to the project that contains the current folder, if there is one.
            wait: Wait for a quorum and for trust policies. If False, and always inside `as_safe`, register only if
                both are ready, and otherwise return a rollout without registrations.
            timeout_s: The maximum time to wait for a quorum, and again for a trust policy, in seconds.
            force: Register even if a scheduled stream would get gaps, a destination chain is unreachable, or no quorum
                is ready. New executions time out until one is.
            skip_policies: Register without proposing the definitions to their consumers' trust policies.
            trigger_sources: Addresses that may trigger CONDITIONAL phases. By default, each workflow keeps those of
                its latest version.
            max_fee: The maximum fee of each registration and each restarted execution, in ether or whole tokens.

        Returns:
            The restored release's digest, and the versions that now run it.

        Raises:
            TimeoutError: A quorum, a trust policy or a stream's first value was not ready in time.
            ConfigError: The client is read-only or has no network file, there is no such release, a policy rejects a
                workflow, a stream would get a gap, or an execution could not be restarted.
            BusError: The bus is unreachable.
            ChainError: An RPC request or a transaction failed.

        Example:
            ```python
            first = await client.publish("rates")
            ...
            await client.rollback(first.digest)
            ```
        """
        from hourglass.operations.releases.rollback import roll_back

        payer = replace(self._release_payer(), project=None if folder is None else Path(folder))
        options = _switch_options(wait, timeout_s, force, skip_policies, trigger_sources, max_fee)
        return _finish(await roll_back(payer, digest, project, options), options, payer.progress)

    def _release_payer(self) -> Payer:
        if self._network is None:
            raise invalid_config_error(
                "Releases need the network's bus and `Releases` contract: create the client with `Client.from_network`."
            )
        return self._payer


def _switch_options(
    wait: bool,
    timeout_s: float,
    force: bool,
    skip_policies: bool,
    trigger_sources: Sequence[str] | None,
    max_fee: str | None,
) -> SwitchOptions:
    from hourglass.operations.releases.switching import SwitchOptions

    sources = None if trigger_sources is None else tuple(map(Address.parse, trigger_sources))
    return SwitchOptions(wait and not is_for_safe(), timeout_s, force, sources, max_fee, skip_policies)


def _finish(switch: Switch, options: SwitchOptions, progress: Progress) -> Rollout:
    """Return a switch's outcome, or raise an error in the cases in which the commands exit with one."""
    digest = f"0x{switch.digest.hex()}"
    remaining = switch.remaining_steps()
    if switch.has_failed or switch.has_timed_out(options):
        detail = " ".join([f"The rollout of release {digest} is incomplete.", *map(str, remaining)])
        raise ConfigError(Reason.CALL_REFUSED, detail) if switch.has_failed else TimeoutError(detail)
    for line in remaining:
        progress.note(line)
    schedules = tuple(str(schedule.address) for schedule in switch.schedules)
    feeds = {(feed.name, feed.chain_id): str(feed.address) for feed in switch.declared.feeds}
    plan = tuple((step.chain_id, step.description) for step in switch.declared.steps)
    return Rollout(
        digest, switch.project, dict(switch.registrations), schedules, tuple(map(str, remaining)), feeds, plan
    )
