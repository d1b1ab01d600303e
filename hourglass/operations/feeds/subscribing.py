"""Chooses the results that a consumer with a trust policy accepts, and connects it to the workflow."""

from dataclasses import dataclass
from typing import Any

from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call, require_deliveries
from hourglass.extensions.delivery.contracts.guards import read_guard_address
from hourglass.extensions.delivery.contracts.remote_consumers import with_default_confirmations
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.arguments import resolve_phase
from hourglass.operations.payer import Payer
from hourglass.operations.policies.finding import require_policy_at
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import Consumer, RegisteredWorkflow
from hourglass.workflow.identifiers import WORD_BYTES, Address, ChainId, PhaseIndex

DELIVERY_TIME_S = 86_400
"""The default time for a delivery, after the phase's timeout. Aggregators retry for about as long."""
MAX_AGE_S = 2**32 - 1


@dataclass(frozen=True, slots=True)
class PolicyOptions:
    """The options with which a consumer is deployed behind a policy."""

    policy: Address
    phase: str | None
    payload: bytes | None
    """The only accepted payload, or None for any."""
    connects: bool
    max_age_s: int | None = None


@dataclass(frozen=True, slots=True)
class Subscription:
    """The results that a consumer with a policy accepts."""

    policy: TrustPolicy
    workflow: RegisteredWorkflow
    phase: PhaseIndex
    payload_hash: bytes
    """Zero for any payload."""
    max_age_s: int
    """Seconds from the phase's start in which its result is accepted."""

    def as_tuple(self, deliveries: Address) -> tuple[Any, ...]:
        """Return the contract's `GuardedConsumer.Subscription`."""
        source = str(deliveries), str(self.workflow.creator), self.workflow.definition.name
        return *source, str(self.policy.address), self.phase, self.payload_hash, self.max_age_s


async def subscribe(
    payer: Payer,
    deliveries: Address,
    workflow: RegisteredWorkflow,
    options: PolicyOptions,
    fitting: tuple[str, ...],
) -> Subscription:
    """Check everything that the consumer's constructor requires. Raises ConfigError or ChainError.

    `fitting` names the phases whose result type the consumer accepts, if that is known.
    """
    policy = await require_policy_of(payer, options.policy, workflow, options.connects)
    if await read_guard_address(payer.chain, deliveries) != await policy.read_one("guard"):
        raise invalid_config_error(
            f"Policy {policy} and the network's deliveries contract {deliveries} do not have the same guard: deploy "
            "the policy with this network file."
        )
    if objection := await policy.objection_to_reporters(deliveries):
        raise invalid_config_error(objection)
    names = fitting or tuple(phase.name for phase in workflow.definition.phases)
    if options.phase is None and len(names) > 1:
        raise invalid_config_error(
            f"The contract accepts one phase. Choose it with --phase: {', '.join(names)}."
        )
    phase = resolve_phase(workflow.definition, options.phase or names[0])
    timeout_s = workflow.definition.phases[phase].timeout_s
    max_age_s = options.max_age_s or min(timeout_s + DELIVERY_TIME_S, MAX_AGE_S)
    if options.payload is not None:
        return Subscription(policy, workflow, phase, keccak(options.payload), max_age_s)
    if not await policy.read_one("listsStarters"):
        raise invalid_config_error(
            f"With --input '*', the creator's key could choose any input. List the starters of policy {policy} first, "
            "with `hourglass policy allow-starter`."
        )
    return Subscription(policy, workflow, phase, bytes(WORD_BYTES), max_age_s)


async def require_policy_of(
    payer: Payer, address: Address, workflow: RegisteredWorkflow, connects: bool
) -> TrustPolicy:
    """Return the policy at an address, after checking that it is for this workflow. Raises ConfigError."""
    policy, name = await require_policy_at(payer.chain, address), workflow.definition.name
    if await policy.read_one("workflowNameHash") != keccak(name.encode()):
        raise invalid_config_error(f"Policy {policy} belongs to another workflow than {name!r}.")
    if connects and payer.address != workflow.creator:
        raise invalid_config_error(
            f"--connect needs the account of the workflow's creator, {workflow.creator}."
        )
    if not await policy.read_one("isTrusted", workflow.definition_hash):
        payer.progress.note(
            f"! Policy {policy} does not trust version {workflow.version} of {name} at present."
        )
    return policy


async def connect_consumer(
    payer: Payer, workflow: RegisteredWorkflow, phase: PhaseIndex, consumer: Consumer
) -> None:
    """Set a phase's consumer in one version, unless it is set already. Raises ConfigError or ChainError."""
    if consumer.chain_id is None:
        deliveries = await require_deliveries(payer.chain, payer.network.chain)
        before = await deliveries.get_consumer(workflow.workflow_id, phase)
        call = build_set_consumer_call(deliveries.address, workflow.workflow_id, phase, consumer)
    else:
        reports, chain_id = await open_reports(payer.chain, payer.network.chain), ChainId(consumer.chain_id)
        assert reports is not None, "settings with destination chains always configure the Reports contract"
        before = await reports.get_consumer(workflow.workflow_id, phase, chain_id)
        wanted = await with_default_confirmations(consumer, payer.chain)
        call = reports.build_set_consumer_call(workflow.workflow_id, phase, chain_id, wanted)
    if before is not None and before.account == consumer.account:
        return
    await payer.send(call, "Connecting")
    if before is not None:
        payer.progress.note(f"! {before.account} no longer receives this phase's results.")
