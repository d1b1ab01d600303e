"""Turns the options of `hourglass dev` into the plan of its network."""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from hourglass.cli.common.missing_sandbox import waive_missing_sandbox
from hourglass.cli.local.dev_output import warn
from hourglass.cli.local.handler_access import with_access, with_sandbox
from hourglass.cli.local.plan import network_plan, require_known_operator_sets
from hourglass.cli.local.preview import Preview
from hourglass.operations.project.settings import DevConfig
from hourglass.settings.usage_errors import invalid_config_error

if TYPE_CHECKING:
    from hourglass.localnet.deployment import OperatorSetRef
    from hourglass.localnet.local_network import NetworkPlan


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class DevPlanner:
    """The parsed options of `hourglass dev`, whose help describes them. The class has no repr, as it holds secrets."""

    served: tuple[str, ...]
    """The workflows, each as FILE.py:NAME."""
    folder: Path | None
    """The project's folder, or None outside a project."""
    operators: int
    environment: dict[str, str]
    stakes: dict[OperatorSetRef, tuple[int, ...]]
    settings: DevConfig
    secrets: dict[str, str]
    mocks: dict[str, str]
    index: str | None
    preview: Preview
    sandbox: bool | None
    """None leaves the choice to `settings`."""
    is_rehearsal: bool
    ecdsa_sets: tuple[int, ...]
    chain_port: int | None
    bus_port: int | None
    streams_ports: tuple[int, ...]
    block_s: float | None
    chains: int
    fees: bool
    collector: str | None

    async def plan(self, feed_url: str) -> NetworkPlan:
        """Return the plan of a network whose example prices are at this URL. Raises ConfigError."""
        preview = self.preview
        plan = network_plan(
            feed_url,
            self.served,
            self.operators,
            self.environment,
            self.stakes,
            preview.operator_sets,
            preview.required_stake,
        )
        require_known_operator_sets(plan, self.ecdsa_sets, self.stakes)
        plan = with_access(plan, preview.permissions, self.settings, self.secrets, self.mocks)
        self._report_missing_secrets()
        plan = await self._with_confinement(plan)
        return replace(
            plan,
            operators=tuple(replace(operator, releases={"index": self.index}) for operator in plan.operators),
            chain_port=self.chain_port,
            bus_port=self.bus_port,
            streams_ports=self.streams_ports,
            aggregators=max(1, len(self.streams_ports)),
            block_s=self.block_s,
            chains=self.chains,
            fees=self.fees,
            ecdsa_sets=self.ecdsa_sets,
            collector=self.collector,
            reload=True,
        )

    def _report_missing_secrets(self) -> None:
        declared = {name for permissions in self.preview.permissions for name in permissions.secrets}
        for name in sorted(declared - self.secrets.keys()):
            problem = f"Operators lack the secret {name}: pass --secret {name}=VALUE."
            if self.is_rehearsal:  # they would never be ready for the release
                raise invalid_config_error(problem)
            warn(problem)

    async def _with_confinement(self, plan: NetworkPlan) -> NetworkPlan:
        wants_sandbox = self.settings.sandbox if self.sandbox is None else self.sandbox
        if wants_sandbox:
            plan = await with_sandbox(plan, self.folder, warn)
        if plan.sandbox is None:
            await waive_missing_sandbox()
        return plan
