"""Measures the gas used to set a consumer contract and to deliver 32-byte results to it."""

from dataclasses import dataclass
from typing import Any

from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.vault import FeeVault
from hourglass.devtools.bench.gas_meter import GasMeter
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call
from hourglass.extensions.delivery.contracts.port import DeliverResult, DeliveryArguments
from hourglass.localnet.deployment import DEPLOY_GAS, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, PhaseIndex, WorkflowId

FIRST_PHASE = PhaseIndex(0)
PRICE = 5_008
CONSUMER_GAS = 2_000_000
"""Gas limit for consumer calls: enough for every measured consumer, even on chains with expensive storage."""
NO_OP_CONSUMER_BYTECODE = bytes.fromhex(
    "602780600b6000396000f3"  # constructor that deploys the runtime code below
    "60003560e01c6301ffc9a714601057005b60043560e01c63ffffffff18151560005260206000f3"
)
"""The bytecode of a consumer contract that does nothing with a result. It only declares the consumer interface through
ERC-165.
"""
NO_OP_CONSUMER_LABEL = "a bare consumer"
CREDIT_WEI = 10**18


@dataclass(frozen=True, slots=True)
class DeliveryMeter:
    """Measures the gas of `Deliveries` with each bundled consumer contract and with a no-op consumer."""

    meter: GasMeter
    chain: DevelopmentChain
    deliveries: Address

    async def measure(self) -> None:
        """Measure the gas of two deliveries to each consumer.

        The first delivery costs more, because it allocates a storage slot that 256 executions share.
        """
        bare = await create_bare_consumer(self.chain)
        following = await self.meter.register_workflow("following")
        machine = str(self.meter.chain.state_machine)
        await self._measure(NO_OP_CONSUMER_LABEL, await self.meter.register_workflow("bare"), bare)
        for contract, arguments in (
            ("PriceFeed", (2, "ETH / USD")),
            ("FixedCall", (str(bare), b"")),
            ("WorkflowStarter", (machine, following, 0)),
        ):
            await self._measure(
                contract,
                await self.meter.register_workflow(contract),
                await self._deploy_bundled_consumer(contract, contract, arguments),
            )

    async def measure_refund(self, vault: FeeVault, fee_wei: int) -> None:
        """Measure the gas of a delivery whose cost the workflow's creator reimburses. An unmeasured delivery runs
        first, to allocate storage.
        """
        admin, submitter = self.meter.admin, self.meter.submitter
        await admin.send(vault.build_deposit_call(CREDIT_WEI, admin.account.address))
        await admin.send(vault.build_allow_call(self.deliveries, CREDIT_WEI))
        workflow = await self.meter.register_workflow("paid")
        await admin.send(self._set_consumer_call(workflow, await create_bare_consumer(self.chain)))
        await submitter.send(await self._prepare_delivery(workflow, fee_wei))
        call = await self._prepare_delivery(workflow, fee_wei)
        await self.meter.measure(f"deliver, to {NO_OP_CONSUMER_LABEL}, paid for", call, vault)

    async def _measure(self, name: str, workflow: WorkflowId, consumer: Address) -> None:
        named = self._set_consumer_call(workflow, consumer)
        if name == NO_OP_CONSUMER_LABEL:
            await self.meter.measure("setConsumer", named, by=self.meter.admin)
        else:
            await self.meter.admin.send(named)
        await self.meter.measure(f"deliver, to {name}, first of 256", await self._prepare_delivery(workflow))
        await self.meter.measure(f"deliver, to {name}", await self._prepare_delivery(workflow))

    def _set_consumer_call(self, workflow: WorkflowId, consumer: Address) -> CallContract:
        return build_set_consumer_call(
            self.deliveries, workflow, FIRST_PHASE, Consumer(consumer, CONSUMER_GAS)
        )

    async def _prepare_delivery(self, workflow: WorkflowId, fee_wei: int = 0) -> DeliverResult:
        """Start and certify a new execution, and return the call that delivers its result.

        The consumers ignore executions that third parties start. The execution is therefore started from the account of
        the workflow's creator.
        """
        event = (await self.meter.admin.send(ExecuteWorkflow(workflow, b"", fee_wei))).events[0].event
        assert isinstance(event, WorkflowExecutionStarted)
        certified = await self.meter.build_submission(event.execution_id, PRICE)
        await self.meter.submitter.send(certified)
        deliveries = EvmDeliveries(self.meter.chain, self.deliveries)
        number = await deliveries.get_execution_number(event.execution_id)
        arguments = DeliveryArguments(event.execution_id, FIRST_PHASE, number, certified.result)
        ready = await deliveries.prepare_delivery(arguments, self.meter.submitter.account.address)
        assert isinstance(ready, DeliverResult), ready.error
        return ready

    async def _deploy_bundled_consumer(
        self, contract: str, workflow: str, arguments: tuple[Any, ...]
    ) -> Address:
        creator = str(self.meter.admin.account.address)
        code = load_contract(contract).encode_creation_code(
            str(self.deliveries), creator, workflow, *arguments
        )
        return await _deploy_bytecode(self.chain, code)


async def create_bare_consumer(chain: DevelopmentChain) -> Address:
    """Deploy a no-op consumer contract and return its address."""
    return await _deploy_bytecode(chain, NO_OP_CONSUMER_BYTECODE)


async def _deploy_bytecode(chain: DevelopmentChain, code: bytes) -> Address:
    script = await DeploymentScript.for_account(chain, chain.accounts[0])
    created = script.create("a consumer", code, DEPLOY_GAS)
    await script.run()
    return created
