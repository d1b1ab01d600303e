"""Deploys a workflow's consumer contracts and lists the remaining setup steps."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from shlex import quote

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.fees.tokens import ETHER, read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.screen import print_note
from hourglass.cli.consumer.subscribing import Subscription
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.delivery.contracts.consumer_kinds import ConsumerKind, identify_consumer
from hourglass.operations.payer import Payer
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import Consumer, RegisteredWorkflow
from hourglass.workflow.identifiers import Address, PhaseIndex

STARTER_GAS = 1_500_000
"""The gas limit for delivering a result to a WorkflowStarter contract.

This contract starts an execution. Since Ethereum's Amsterdam upgrade, that costs more than the default gas limit of a
delivery.
"""


@dataclass(frozen=True, slots=True)
class ConsumedWorkflow:
    """The workflow whose results a consumer accepts."""

    name: str
    creator: Address
    spec: str
    """The workflow file as the user typed it, or empty if the user gave only a workflow name."""
    phases: tuple[str, ...]
    """The names of the phases whose result type the consumer accepts. Empty if no workflow file was given."""

    @classmethod
    def from_argument(
        cls, context: Context, workflow: str, creator: str | None, *types: type
    ) -> "ConsumedWorkflow":
        """Create an instance from the WORKFLOW argument, which is either a file or a workflow name.

        `types` lists the result types that the consumer accepts. An empty list accepts every type.

        Raises:
            ConfigError: No phase in the file returns an accepted type.
        """
        creator_address = context.address(creator)
        if ":" not in workflow and not workflow.endswith(".py"):
            return cls(workflow, creator_address, "", ())
        loaded = load_workflow(workflow)
        phases = [
            phase.name for phase in loaded.phases if not types or phase.result_type.python_type in types
        ]
        if not phases:
            wanted = " or ".join(result_type.__name__ for result_type in types)
            raise invalid_config_error(
                f"The contract accepts results of type {wanted}, which no phase of {loaded.name!r} returns."
            )
        return cls(loaded.name, creator_address, workflow, tuple(phases))

    def setup_steps(self, argument: str) -> list[str]:
        """Return the instructions for connecting the workflow to the consumer contract."""
        phase = (
            f"the phase {' or '.join(self.phases)}" if self.phases else "the phase whose result it accepts"
        )
        where = f" in {self.spec.partition(':')[0]}" if self.spec else ""
        return [
            f"Give {phase}{where} this argument: {argument}",
            f"hourglass workflow register {quote(self.spec) if self.spec else 'FILE.py'}",
        ]


@dataclass(frozen=True, slots=True)
class DeployedConsumer:
    """A deployed consumer."""

    contract: str
    address: Address
    gas_used: int
    """The gas used by the deployment, or 0 if the contract already existed."""
    not_before: int = 0
    """The contract accepts only results of executions that started at or after this Unix time."""
    previous_consumers: tuple[Address, ...] = ()
    """Other contracts of the same type to which the registered workflow currently delivers results."""


@dataclass(frozen=True, slots=True)
class ConsumerDeployer:
    """Deploys consumer contracts for one workflow."""

    payer: Payer
    deliveries: EvmDeliveries
    source: ConsumedWorkflow
    chain_id: int | None = None
    """The destination chain's ID, or None if the consumers are on the state machine's chain."""
    remote_creator: Address | None = None
    """The account that acts for the workflow creator on the destination chain, if any."""
    subscription: Subscription | None = None
    """The policy, phase and payload. If set, the contract's guarded variant is deployed."""
    connect: Callable[[Consumer], Awaitable[None]] | None = None
    """A function that makes the new contract the phase's consumer at once."""

    async def deploy(self, contract: str, *arguments: object) -> DeployedConsumer:
        """Deploy a consumer contract, or reuse an identical existing deployment.

        Every consumer's constructor starts with the results that it accepts, which this method supplies. `arguments`
        holds the remaining ones. Raises ConfigError or ChainError.
        """
        if self.remote_creator is not None:
            contract, arguments = f"Remote{contract}", (*arguments, str(self.remote_creator))
        trusted: tuple[object, ...] = str(self.deliveries.address), str(self.source.creator), self.source.name
        if self.subscription is not None:
            contract, trusted = f"Guarded{contract}", (self.subscription.as_tuple(self.deliveries.address),)
        code = load_contract(contract).encode_creation_code(*trusted, *arguments)
        deployed, gas_used = await self.payer.deploy(contract, code)
        if self.connect is not None:
            await self.connect(Consumer(deployed, chain_id=self.chain_id))
        (since,) = await self.payer.chain.view(load_contract(contract), deployed, "notBefore")
        return DeployedConsumer(
            contract, deployed, gas_used, since, await self._find_previous_consumers(contract, deployed)
        )

    async def _find_previous_consumers(self, contract: str, deployed: Address) -> tuple[Address, ...]:
        """Return the other consumer contracts of this type to which the workflow's latest version delivers results.

        Usually a different release of Hourglass Workflow deployed them, because different bytecode gives a different
        address.
        """
        if self.chain_id is not None:
            return ()
        workflow = await self.payer.chain.latest_workflow(self.source.creator, self.source.name)
        if workflow is None:
            return ()
        others, kind = [], ConsumerKind(contract.removeprefix("Guarded"))
        for index in map(PhaseIndex, range(len(workflow.definition.phases))):
            consumer = await self.deliveries.get_consumer(workflow.workflow_id, index)
            if consumer is None or consumer.account == deployed:
                continue
            if await identify_consumer(self.payer.chain, consumer.account) is kind:
                others.append(consumer.account)
        return tuple(dict.fromkeys(others))

    async def authorize_starter(self, starter: Address) -> None:
        """Authorize a starter contract to start executions on behalf of the paying account.

        Consumer contracts then treat those executions as if the paying account had started them.
        """
        if not await self.deliveries.is_sponsored_starter(self.payer.address, starter):
            await self.payer.send(self.deliveries.build_set_starter_call(starter))

    def print_deployment(self, deployed: DeployedConsumer, missing: str, output: Format) -> None:
        """Print the deployment and the remaining steps. `missing` is an additional setup step, or empty."""
        if not deployed.gas_used:
            # The address is deterministic, so a third party may have deployed the contract earlier.
            print_note(
                "The contract already exists. Nothing was sent. It accepts results of executions started since "
                f"{format_timestamp(deployed.not_before)}; to exclude all executions so far, call its "
                "`ignoreEarlier()`."
            )
        for other in deployed.previous_consumers:
            print_note(
                f"! {other} currently receives the results, and will until you register the workflow with the new "
                "address. Its ether and permissions are not transferred."
            )
        consumer, options = f'"{deployed.address}"', []
        if deployed.contract.endswith("WorkflowStarter"):
            options.append(f"gas_limit={STARTER_GAS:_}")
        if self.chain_id is not None:
            options.append(f"chain_id={self.chain_id}")
        if options:
            consumer = f"Consumer({', '.join((consumer, *options))})"
        argument = f"deliver_to={consumer}"
        steps = [*self.source.setup_steps(argument), *([missing] if missing else [])]
        fields = {
            "contract": deployed.contract,
            "consumer": str(deployed.address),
            "workflow": self.source.name,
            "creator": str(self.source.creator),
            "gas used": deployed.gas_used,
        }
        is_table = output is Format.table
        show_record(
            output,
            fields | ({"to do": "\n".join(steps)} if is_table else {"argument": argument, "to do": steps}),
        )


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
