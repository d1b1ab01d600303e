"""`hourglass workflow renew` replaces a stream whose table a chain rejects, and aggregators prefer the replacement."""

import asyncio
import json
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from consumer_contracts import deploy
from transported_tables import SET, WHICH, Member, Transported, keys, operator
from typer.testing import CliRunner

from hourglass.chain.calls import CallContract, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.codec import load_contract
from hourglass.chain.destination_config import OtherChainConfig
from hourglass.chain.tables.acceptance import TableId, source_chain_accepts
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.testing.anvil import Anvil
from hourglass.testing.chain_under_test import build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.series import encode_continuous_metadata

DESTINATION = 8_453
LATEST = encode_continuous_metadata(1, 0, "stake_weighted_median", keeps_latest=True)
PRICE = build_phase_definition(
    "price", kind=PhaseType.CONTINUOUS, operator_set=1, metadata=LATEST, timeout_s=3_600
)


async def test_a_stream_is_replaced_once_when_a_better_table_exists(tmp_path: Path) -> None:
    async with Anvil.start() as here, Anvil.start(chain_id=DESTINATION) as there:
        source, (creator, starter, stranger) = await Transported.deploy(here), here.accounts[:3]
        await source.set_members([Member(operator(number), (10,), key) for number, key in keys(2).items()])
        await source.transport()
        await there.request("anvil_loadState", await here.request("anvil_dumpState"))
        destination = Transported(there, source.core, source.verifier, source.machine)
        async with source.chain() as home, destination.chain() as far:
            deliveries = await deploy(home, creator, "Deliveries", str(source.machine))
            reports = await deploy(home, creator, "Reports", str(source.machine), str(deliveries))
            terms = here.chain_id, str(reports), str(source.verifier), False, WHICH, 6_667
            remote = await deploy(far, creator, "RemoteDeliveries", *terms)
            entry = {"chain_id": DESTINATION, "rpc_url": there.rpc_url, "deliveries": str(remote)}
            network, key = tmp_path / "network.yaml", tmp_path / "account.key"
            settings = source.settings(deliveries=str(deliveries), reports=str(reports)).model_dump(
                mode="json"
            )
            network.write_text(yaml.safe_dump({"chain": settings, "chains": [entry]}))
            key.touch(mode=0o600)

            async def renew(account: Any = starter) -> tuple[int, list[dict[str, Any]]]:
                key.write_text(account.secret.hex())
                words = "workflow", "renew", "ticker", "--creator", str(creator.address), "-o", "json"
                options = "--network", str(network), "--key", str(key)
                ran = await asyncio.to_thread(
                    CliRunner().invoke, app, (*words, *options), catch_exceptions=False
                )
                return ran.exit_code, json.loads(ran.stdout)

            async def states() -> tuple[int, list[str]]:
                code, rows = await renew()
                return code, [row["state"] for row in rows]

            async def transport(*chains: Transported) -> None:
                at = max((await home.head()).timestamp, (await far.head()).timestamp) + 60
                for chain in chains:
                    await chain.anvil.request("evm_setNextBlockTimestamp", at)
                    data = load_contract("TransportedTables").encode_call(
                        "transport", WHICH, str(source.core), 0
                    )
                    client = home if chain is source else far
                    await TransactionSender(client, creator).send(CallContract(source.verifier, data))

            sender = TransactionSender(home, creator)
            await sender.send(RegisterWorkflow(WorkflowDefinition("ticker", (PRICE,))))
            trust = load_contract("Deliveries").encode_call("setStarter", str(starter.address), True)
            await sender.send(CallContract(deliveries, trust))
            workflow = await home.latest_workflow(creator.address, "ticker")
            assert workflow is not None
            await sender.send(ExecuteWorkflow(workflow.workflow_id, b"ETH"))
            await TransactionSender(home, stranger).send(ExecuteWorkflow(workflow.workflow_id, b"ignored"))
            assert await states() == (0, ["valid"])
            with pytest.raises(ConfigError, match="trust this one as a starter"):
                await renew(stranger)

            disabled = await source.newest(home)
            await source.disable(disabled)
            assert await states() == (1, ["waiting"])
            await transport(source)  # The destination chain skips this table.
            skipped = await source.newest(home)
            code, (row,) = await renew()
            assert (code, row["state"]) == (0, "replaced")
            replacement = await home.execution(bytes.fromhex(row["replacement"][2:]))
            assert replacement is not None
            assert (replacement.payload, replacement.initiator) == (b"ETH", starter.address)
            code, (row,) = await renew()
            assert (code, row["state"]) == (1, "waiting")
            assert f"on chain {DESTINATION}" in row["detail"]

            await transport(source, destination)
            assert await states() == (0, ["replaced"])
            assert await states() == (0, ["valid"])

            tables = [TableId(SET, at) for at in (disabled, skipped, await source.newest(home))]
            async with open_remote_deliveries(OtherChainConfig(**entry).to_chain_config()) as contract:
                checks = partial(source_chain_accepts, home), contract.accepts_table
                verdicts = [[await check(table) for table in tables] for check in checks]
            assert verdicts == [[False, True, True], [True, False, True]]
