"""Deploys a workflow's consumer contracts, and lists the remaining steps."""

from contextlib import suppress
from dataclasses import dataclass
from shlex import quote

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.fees.tokens import ETHER, currency_of
from hourglass.chain.fees.vault import FeeVault
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, clock, show_one
from hourglass.cli.common.refusals import invalid_config
from hourglass.cli.common.screen import note
from hourglass.cli.common.sending import Payer
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, PhaseIndex

OWN_FUNCTION = {"PriceFeed": "decimals", "FixedCall": "target", "WorkflowStarter": "nextWorkflow"}
"""Tells one kind of consumer from the others."""
STARTER_GAS = 1_500_000
"""A starter's `gas_limit`. Since the Amsterdam fork, starting an execution takes more than a consumer's default."""


@dataclass(frozen=True, slots=True)
class ConsumedWorkflow:
    """The workflow whose results a consumer accepts."""

    name: str
    creator: Address
    spec: str
    """The workflow's file as the user named it; empty if only a name was given."""
    phases: tuple[str, ...]
    """The phases whose results the consumer accepts, if there is a file."""

    @classmethod
    def named(cls, context: Context, workflow: str, creator: str | None, *types: type) -> "ConsumedWorkflow":
        """The workflow in a file or of a name. Raises ConfigError if no phase returns one of `types`; any if empty."""
        by = context.address(creator)
        if ":" not in workflow and not workflow.endswith(".py"):
            return cls(workflow, by, "", ())
        loaded = load_workflow(workflow)
        phases = [one.name for one in loaded.phases if not types or one.result_type.python_type in types]
        if not phases:
            wanted = " or ".join(one.__name__ for one in types)
            raise invalid_config(
                f"The contract accepts results of type {wanted}, which no phase of {loaded.name!r} returns."
            )
        return cls(loaded.name, by, workflow, tuple(phases))

    def steps(self, argument: str) -> list[str]:
        """The steps that deliver results to the consumer."""
        phase = (
            f"the phase {' or '.join(self.phases)}" if self.phases else "the phase whose result it accepts"
        )
        where = f" in {self.spec.partition(':')[0]}" if self.spec else ""
        return [
            f"Give {phase}{where} this argument: {argument}",
            f"hourglass workflow register {quote(self.spec) if self.spec else 'FILE.py'}",
        ]


@dataclass(frozen=True, slots=True)
class Deployed:
    """A deployed consumer."""

    contract: str
    address: Address
    gas_used: int
    """0: it existed already."""
    since: int = 0
    """Executions count that start from this second on."""
    others: tuple[Address, ...] = ()
    """Contracts of the same kind that get the workflow's results now."""


@dataclass(frozen=True, slots=True)
class ConsumerDeployer:
    """Deploys consumers of one workflow."""

    payer: Payer
    deliveries: EvmDeliveries
    source: ConsumedWorkflow
    chain_id: int | None = None
    """The chain of the consumers, if it is not the state machine's own."""
    creator_there: Address | None = None
    """The account there that stands in for the workflow's creator, if one does."""

    async def deploy(self, contract: str, *arguments: object) -> Deployed:
        """`arguments`: the constructor's own, after those that every consumer has. Raises ConfigError, ChainError."""
        if self.creator_there is not None:
            contract, arguments = f"Remote{contract}", (*arguments, str(self.creator_there))
        trusted = str(self.deliveries.address), str(self.source.creator), self.source.name
        code = load_contract(contract).creation(*trusted, *arguments)
        made, gas_used = await self.payer.deploy(contract, code)
        (since,) = await self.payer.chain.view(load_contract(contract), made, "notBefore")
        return Deployed(contract, made, gas_used, since, await self._others(contract, made))

    async def _others(self, contract: str, made: Address) -> tuple[Address, ...]:
        """Most are the same contract by another version of this program, which gives it another address."""
        if self.chain_id is not None:
            return ()
        workflow = await self.payer.chain.latest_workflow(self.source.creator, self.source.name)
        if workflow is None:
            return ()
        others = []
        for index in map(PhaseIndex, range(len(workflow.definition.phases))):
            named = await self.deliveries.consumer_of(workflow.workflow_id, index)
            if named is not None and named.account != made:
                with suppress(ChainError):
                    await self.payer.chain.view(
                        load_contract(contract), named.account, OWN_FUNCTION[contract]
                    )
                    others.append(named.account)
        return tuple(dict.fromkeys(others))

    async def count_as_own(self, starter: Address) -> None:
        """Let consumers accept executions by this starter like those by this account."""
        if not await self.deliveries.starts_for(self.payer.address, starter):
            await self.payer.send(self.deliveries.trusting(starter))

    def tell(self, made: Deployed, missing: str, output: Format) -> None:
        """Print the outcome. `missing`: what else the contract needs."""
        if not made.gas_used:
            # Strangers can deploy it as well: its address follows from the arguments.
            note(
                f"It exists already. Nothing was sent. Executions since {clock(made.since)} count; to leave out "
                "those until now, call its `ignoreEarlier()`."
            )
        for one in made.others:
            note(
                f"! {one} gets the results now, and keeps them until you register the workflow with the new "
                "address. Ether and permissions stay with it."
            )
        named, options = f'"{made.address}"', []
        if made.contract.endswith("WorkflowStarter"):
            options.append(f"gas_limit={STARTER_GAS:_}")
        if self.chain_id is not None:
            options.append(f"chain_id={self.chain_id}")
        if options:
            named = f"Consumer({', '.join((named, *options))})"
        argument = f"deliver_to={named}"
        steps = [*self.source.steps(argument), *([missing] if missing else [])]
        fields = {
            "contract": made.contract,
            "consumer": str(made.address),
            "workflow": self.source.name,
            "creator": str(self.source.creator),
            "gas used": made.gas_used,
        }
        is_read = output is Format.table
        show_one(
            output,
            fields | ({"to do": "\n".join(steps)} if is_read else {"argument": argument, "to do": steps}),
        )


async def permission_missing(chain: EvmChain, guard: Address, target: Address, data: bytes, call: str) -> str:
    """The step that lets the guard's call succeed; empty if it would succeed now. `call`: readable form."""
    simulated = {"from": str(guard), "to": str(target), "data": "0x" + data.hex()}
    try:
        await chain.rpc.request("eth_call", simulated, "latest")
    except RpcRefusedError as error:
        return f"Permit {guard} to call {call} of {target}, which now refuses: {error_text(error.data)}"
    return ""


async def ether_missing(chain: EvmChain, starter: Address, fee_wei: int) -> str:
    """The step that lets the starter pay for its next execution; empty if it can."""
    balance = await chain.balance(starter)
    if balance >= fee_wei:
        return ""
    return (
        f"Send ether to {starter}: an execution costs {ETHER.shown(fee_wei)}, and its balance is "
        f"{ETHER.shown(balance)}"
    )


async def fee_of(chain: EvmChain, workflow: RegisteredWorkflow, payer: Address) -> int:
    """The price of one execution in wei. Raises ConfigError(FEE_NOT_MET) if fees are paid in a token."""
    vault = await FeeVault.find(chain)
    if vault is None:
        return 0
    price = await vault.quote(workflow.workflow_id, payer, b"", len(workflow.definition.phases))
    if price.token is not None and price.amount:
        cost = (await currency_of(chain, price.token)).shown(price.amount)
        detail = f"An execution costs {cost}, and a WorkflowStarter can only pay ether."
        raise ConfigError(Reason.FEE_NOT_MET, detail)
    return price.amount
