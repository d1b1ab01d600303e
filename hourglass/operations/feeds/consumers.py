"""Chooses the results that a workflow's consumers accept, deploys and connects them, and checks their needs."""

from dataclasses import dataclass
from typing import Any, Self

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.account_code import is_contract_account
from hourglass.chain.contracts.builds import GUARDED_FEEDS
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.fees.tokens import ETHER, read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.delivery.contracts.consumer_kinds import ConsumerKind, identify_consumer
from hourglass.extensions.delivery.contracts.consumers import (
    build_set_consumer_call,
    require_deliveries,
    with_default_confirmations,
)
from hourglass.extensions.delivery.contracts.guards import read_guard_address
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.admin.roles import set_starter
from hourglass.operations.arguments import resolve_phase
from hourglass.operations.feeds.bounds import Bounds
from hourglass.operations.feeds.decimals import check_meaning, choose_decimals
from hourglass.operations.feeds.earlier_builds import choose_build
from hourglass.operations.feeds.site import DeployedContract, DeploymentSite
from hourglass.operations.payer import Payer
from hourglass.operations.policies.finding import require_policy_at
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.definition import Consumer, RegisteredWorkflow
from hourglass.workflow.identifiers import WORD_BYTES, Address, ChainId, PhaseIndex

DELIVERY_TIME_S = 86_400
"""The default time for a delivery, after the phase's timeout. Aggregators retry for about as long."""
MAX_AGE_S = 2**32 - 1
STARTER_GAS = 1_500_000
"""The gas limit for delivering a result to a WorkflowStarter contract.

This contract starts an execution. Since Ethereum's Amsterdam upgrade, that costs more than the default gas limit of a
delivery.
"""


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
    policy = await require_policy_at(payer.chain, address)
    name = workflow.definition.name
    if await policy.read_one("workflowNameHash") != keccak(name.encode()):
        raise invalid_config_error(f"Policy {policy} belongs to another workflow than {name!r}.")
    if connects and payer.address != workflow.creator:
        raise invalid_config_error(
            f"--connect needs the account of the workflow's creator, {workflow.creator}."
        )
    if not await policy.read_one("isTrusted", workflow.definition_hash):
        payer.progress.warn(
            f"Policy {policy} does not trust version {workflow.version} of {name} at present."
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
        reports = await open_reports(payer.chain, payer.network.chain)
        chain_id = ChainId(consumer.chain_id)
        assert reports is not None, "settings with destination chains always configure the Reports contract"
        before = await reports.get_consumer(workflow.workflow_id, phase, chain_id)
        wanted = await with_default_confirmations(consumer, payer.chain)
        call = reports.build_set_consumer_call(workflow.workflow_id, phase, chain_id, wanted)
    if before is not None and before.account == consumer.account:
        return
    await payer.send(call, "Connecting")
    if before is not None:
        payer.progress.warn(f"{before.account} no longer receives this phase's results.")


@dataclass(frozen=True, slots=True)
class DeployedConsumer:
    """A deployed consumer."""

    deployed: DeployedContract
    not_before: int = 0
    """The contract accepts only results of executions that started at or after this Unix time."""
    previous_consumers: tuple[Address, ...] = ()
    """Other contracts of the same type to which the registered workflow currently delivers results."""


@dataclass(frozen=True, slots=True)
class ConsumerDeployer:
    """Deploys consumer contracts for one workflow."""

    site: DeploymentSite
    deliveries: EvmDeliveries
    creator: Address
    name: str
    """The workflow's name."""
    remote_creator: Address | None = None
    """The account that acts for the workflow creator on the destination chain, if any."""
    subscription: Subscription | None = None
    """The policy, phase and payload. If set, the contract's guarded variant is deployed."""
    connects: bool = False
    """True if the new contract becomes the consumer of the subscription's phase at once."""
    keeps_earlier: bool = True
    """Return an earlier release's build of the same guarded feed, if it exists."""

    @classmethod
    async def guarded(
        cls,
        site: DeploymentSite,
        workflow: RegisteredWorkflow,
        options: PolicyOptions,
        fitting: tuple[str, ...],
    ) -> Self:
        """Prepare to deploy consumers with a trust policy. Raises ConfigError or ChainError.

        `fitting` names the phases whose result type the consumer accepts, if that is known.
        """
        deliveries = await site.deliveries()
        subscription = await subscribe(site.target, deliveries.address, workflow, options, fitting)
        return cls(
            site, deliveries, workflow.creator, workflow.definition.name, None, subscription, options.connects
        )

    @classmethod
    async def unguarded(
        cls, site: DeploymentSite, creator: Address, name: str, remote_creator: Address | None
    ) -> Self:
        """Prepare to deploy consumers that trust the creator alone. The workflow need not be registered yet.

        On a destination chain, `remote_creator` acts for the creator. An externally owned account has the same owner
        on every chain, so it can act for itself. Raises ConfigError or ChainError.
        """
        chain_id = site.destination_id
        if chain_id is None and remote_creator is not None:
            raise invalid_config_error(
                "--creator-there needs --chain: it applies only to contracts on a destination chain."
            )
        if (
            chain_id is not None
            and remote_creator is None
            and await is_contract_account(site.source.chain, creator)
        ):
            raise invalid_config_error(
                f"The workflow's creator {creator} is a contract. On chain {chain_id}, someone else may control that "
                "address and could make the consumer ignore every result. Pass an account that you control on that "
                "chain with --creator-there."
            )
        return cls(site, await site.deliveries(), creator, name, remote_creator)

    @property
    def payer(self) -> Payer:
        """The account on the consumers' chain."""
        return self.site.target

    async def deploy_price_feed(
        self, decimals: int, description: str, bounds: Bounds | None
    ) -> DeployedConsumer:
        """Deploy a feed that receives each result. A feed has `bounds` exactly if it has a policy."""
        assert (bounds is None) == (self.subscription is None)
        if (chosen := self.subscription) is not None:
            decimals = choose_decimals(decimals, chosen.workflow.definition.phases[chosen.phase])
            await check_meaning(self.site, chosen.policy, chosen.workflow, chosen.phase)
        limits = () if bounds is None else (bounds,)
        return await self.deploy("PriceFeed", *limits, int(decimals), description or self.name)

    async def deploy_fixed_call(self, target: Address, data: bytes) -> DeployedConsumer:
        """Deploy a guard that makes this call for each true result. Raises ConfigError if `target` has no code."""
        if not await self.payer.chain.has_code(target):
            raise unknown_name_error(f"--target {target} has no contract code.")
        return await self.deploy("FixedCall", str(target), data)

    async def deploy_starter(
        self, machine: EvmChain, started: RegisteredWorkflow
    ) -> tuple[DeployedConsumer, int]:
        """Deploy a contract that executes a workflow of `machine` with each result. Also return the fee of a start.

        Raises ConfigError if the workflow would start itself, or if its fees are paid in a token.
        """
        is_same_machine = machine.state_machine == self.payer.chain.state_machine
        if is_same_machine and (started.creator, started.definition.name) == (self.creator, self.name):
            raise invalid_config_error(f"{self.name!r} would start itself endlessly.")
        fee = await execution_fee(machine, started, self.creator)
        starter = await self.deploy("WorkflowStarter", str(machine.state_machine), started.workflow_id, fee)
        if is_same_machine and started.creator == self.payer.address:
            # Consumers then treat the contract's executions as if the paying account had started them.
            await set_starter(self.payer, starter.deployed.address, True)
        return starter, fee

    async def deploy(self, contract: str, *arguments: object) -> DeployedConsumer:
        """Deploy a consumer contract, or reuse an identical existing deployment.

        Every consumer's constructor starts with the results that it accepts, which this method supplies. `arguments`
        holds the remaining ones. Raises ConfigError or ChainError.
        """
        if self.remote_creator is not None:
            contract = f"Remote{contract}"
            arguments = (*arguments, str(self.remote_creator))
        trusted: tuple[object, ...] = str(self.deliveries.address), str(self.creator), self.name
        if self.subscription is not None:
            contract = f"Guarded{contract}"
            trusted = (self.subscription.as_tuple(self.deliveries.address),)
        code = load_contract(contract).encode_creation_code(*trusted, *arguments)
        if (subscription := self.subscription) and self.keeps_earlier and contract in GUARDED_FEEDS:
            code = await choose_build(self.site, subscription.workflow, contract, code)
        deployed = await self.site.deploy(contract, code)
        if subscription is not None and self.connects:
            consumer = Consumer(deployed.address, chain_id=self.site.destination_id)
            await connect_consumer(self.site.source, subscription.workflow, subscription.phase, consumer)
        (since,) = await self.payer.chain.view(load_contract(contract), deployed.address, "notBefore")
        return DeployedConsumer(
            deployed, since, await self._find_previous_consumers(contract, deployed.address)
        )

    async def _find_previous_consumers(self, contract: str, deployed: Address) -> tuple[Address, ...]:
        """Return the other consumer contracts of this type to which the workflow's latest version delivers results.

        Usually a different release of Hourglass Workflow deployed them, because different bytecode gives a different
        address.
        """
        if self.site.destination_id is not None:
            return ()
        workflow = await self.payer.chain.latest_workflow(self.creator, self.name)
        if workflow is None:
            return ()
        others = []
        kind = ConsumerKind(contract.removeprefix("Guarded"))
        for index in map(PhaseIndex, range(len(workflow.definition.phases))):
            consumer = await self.deliveries.get_consumer(workflow.workflow_id, index)
            if consumer is None or consumer.account == deployed:
                continue
            if await identify_consumer(self.payer.chain, consumer.account) is kind:
                others.append(consumer.account)
        return tuple(dict.fromkeys(others))


async def check_call_permission(
    chain: EvmChain, guard: Address, target: Address, data: bytes, call: str
) -> str:
    """Check by simulation whether the guard contract is permitted to make its call.

    Returns an empty string if the call succeeds. If the call reverts, returns an instruction to grant the permission.
    `call` is the human-readable form of `data`.
    """
    simulated = {"from": str(guard), "to": str(target), "data": "0x" + data.hex()}
    try:
        await chain.rpc.request("eth_call", simulated, "latest")
    except RpcRefusedError as error:
        if not error.is_revert:
            raise chain.translate_error("eth_call", error) from error
        return (
            f"Permit {guard} to call {call} on {target}. The call currently reverts: {error_text(error.data)}"
        )
    return ""


async def check_starter_balance(chain: EvmChain, starter: Address, fee_wei: int) -> str:
    """Return an instruction to fund the starter, or an empty string if it can pay for its next execution."""
    balance = await chain.balance(starter)
    if balance >= fee_wei:
        return ""
    return (
        f"Send ether to {starter}: an execution costs {ETHER.format_amount(fee_wei)}, and its balance is "
        f"{ETHER.format_amount(balance)}"
    )


async def execution_fee(chain: EvmChain, workflow: RegisteredWorkflow, payer: Address) -> int:
    """Return the price of one execution in wei. Raises ConfigError(FEE_NOT_MET) if fees are paid in a token."""
    vault = await FeeVault.find(chain)
    if vault is None:
        return 0
    price = await vault.quote(workflow.workflow_id, payer, b"", len(workflow.definition.phases))
    if price.token is not None and price.amount:
        cost = (await read_currency(chain, price.token)).format_amount(price.amount)
        detail = f"An execution costs {cost}, and a WorkflowStarter can only pay ether."
        raise ConfigError(Reason.FEE_NOT_MET, detail)
    return price.amount
