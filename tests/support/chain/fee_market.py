"""A chain with real signatures and no nodes, on which tests install fee vaults and run commands."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import yaml
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.earlier_vaults import VaultDeployment
from support.chain.fee_vaults import PRICES, open_at_cost_vault
from support.chain.shared_chain import SharedChain, evm
from typer.testing import CliRunner, Result

from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest, phase_message_hash
from hourglass.certificate.slots import Slot
from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.extensions.fees.earlier.meter import StreamMeter, StreamRate
from hourglass.testing.chain_under_test import FIRST, KEYS, OPERATORS, TWO_PHASES, build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, Attempt, Round, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.series import encode_continuous_metadata

ETHER, INTERVAL_S, TICKS = 10**18, 60, 3
RATE = StreamRate(10**14, 0, period_s=1)
METADATA = encode_continuous_metadata(INTERVAL_S, 0, "stake_weighted_median", keeps_latest=True)
TICKER = WorkflowDefinition(
    "ticker", (build_phase_definition("price", kind=PhaseType.CONTINUOUS, metadata=METADATA, timeout_s=600),)
)


@dataclass(frozen=True)
class Market:
    """A chain whose admin is the creator, the payer and the aggregator, and claims for the operators."""

    world: ChainUnderTest
    key_registrar: Address
    network_file: Path

    async def install(self, release: str | None = None, phase_fee: int = PRICES.phase_fee) -> FeeVault:
        chain = evm(self.world)
        arguments = chain.state_machine, self.key_registrar
        meter = Build("StreamMeter", release).contract.encode_creation_code(*arguments)
        vault = Build("StreamFeeVault", release).contract.encode_creation_code(
            *arguments, compute_create2_address(meter)
        )
        for code in (meter, vault):
            await deploy_if_missing(chain, TransactionSender(chain, self.world.admin), code)
        fees = VaultDeployment(chain.state_machine, meter, vault)
        await self.world.send(fees.build_set_schedule_call(replace(PRICES, phase_fee=phase_fee)))
        await self.world.send(fees.build_set_rate_call(None, RATE))
        await self.world.send(fees.build_set_vault_call())
        return FeeVault(chain, fees.vault)

    async def install_at_cost(self) -> AtCostVault:
        return await open_at_cost_vault(evm(self.world), self.world.admin, self.key_registrar)

    async def start(self, definition: WorkflowDefinition) -> Any:
        workflow: Any = await self.world.chain.latest_workflow(self.world.admin.address, definition.name)
        receipt: Any = await self.world.send(ExecuteWorkflow(workflow.workflow_id, b"", ETHER // 10))
        return receipt.events[0].event.execution_id

    async def complete_phase(self) -> Any:
        execution = await self.start(TWO_PHASES)
        await self.world.send(
            await self.world.build_result_submission(execution, FIRST, bytes(32), signers=[1, 2, 3, 4])
        )
        return execution

    async def settle_stream(self, vault: FeeVault) -> None:
        chain, stream = evm(self.world), StreamId(await self.start(TICKER), FIRST, Attempt(1))
        await self.world.advance(TICKS * INTERVAL_S)
        view = await self.world.view(stream.execution, FIRST)
        table = await chain.operator_table(view.operator_set, view.reference_timestamp)
        value = StreamValue(view.started_at, TICKS, bytes(32)).encode()
        slot = Slot(
            chain.chain_id,
            chain.state_machine,
            stream.execution,
            FIRST,
            stream.attempt,
            Tick(TICKS),
            Round(0),
        )
        message = phase_message_hash(slot, view.operator_set, view.inputs_hash, value)
        digest = certificate_digest(view.reference_timestamp, message)
        signatures = {
            operator: sign(key, digest, default_backend())
            for operator, key in zip(OPERATORS, KEYS, strict=False)
        }
        signed = TICKS, 0, value, certify(table, message, signatures, default_backend()).encode()
        meter = await StreamMeter.of_vault(vault)
        assert meter is not None
        assert await meter.rate(None) == RATE
        await self.world.send(meter.build_settle_call(stream, 1, signed, {}))

    async def run(self, *words: str) -> Result:
        return await self.command("fees", *words)

    async def run_json(self, *words: str, code: int = 0) -> Any:
        """Return a command's JSON output. Its errors are raised."""
        ran = await self.command(*words)
        assert ran.exit_code == code, ran.output
        return json.loads(ran.stdout)

    async def command(self, *words: str) -> Result:
        line = *words, "-o", "json", "--network", str(self.network_file)
        return await asyncio.to_thread(CliRunner().invoke, app, line, catch_exceptions=False)

    async def claim(self, operator: int, *arguments: str) -> tuple[list[Any], list[int]]:
        """Run the command. Return its rows, and the gas of each transaction that it sent."""
        before, rpc = (await self.world.chain.head()).number, evm(self.world).rpc
        ran = await self.run("claim", *arguments, "--operator", str(OPERATORS[operator]))
        rows = json.loads(ran.stdout)
        assert ran.exit_code == (0 if any(row["claimed"] for row in rows) else 1)
        mined = range(before + 1, int(await rpc.request("eth_blockNumber"), 16) + 1)
        blocks = [await rpc.request("eth_getBlockByNumber", hex(number), False) for number in mined]
        return rows, [int(block["gasUsed"], 16) for block in blocks if block["transactions"]]


@asynccontextmanager
async def open_market(shared_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Market]:
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        listing = evm(world).machine.encode_call("setAggregators", [world.admin.address])
        await world.send(CallContract(deployed.state_machine, listing))
        for definition in (TWO_PHASES, TICKER):
            await world.register_workflow(definition)
        (key := tmp_path / "key").touch(mode=0o600)
        key.write_text(world.admin.secret.hex())
        chain = {
            "rpc_url": anvil.rpc_url,
            "chain_id": anvil.chain_id,
            "state_machine": str(deployed.state_machine),
            "deliveries": str(deployed.deliveries),
            "schedules": str(deployed.schedules),
        }
        (file := tmp_path / "network.yaml").write_text(
            yaml.safe_dump({"chain": chain, "key": {"file": str(key)}})
        )
        yield Market(world, deployed.operator_table, file)
