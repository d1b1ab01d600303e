"""The guide docs/developers/keyed-streams.md, with its workflow published as a sandboxed release."""

import asyncio
import json
from pathlib import Path

import pytest
from support.commands import local_network
from support.guides.pages import blocks, run_guide_command

from hourglass import key_id
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.client import Client, Streamed
from hourglass.operations.project.templates import write_project
from hourglass.project.workflow_files import load_workflow

pytestmark = pytest.mark.network


GUIDE = "docs/developers/keyed-streams.md"
LIST_STREAM = """

@service.continuous(operator_set=1, threshold="66.67%", timeout="1h", interval="1s", keep="latest", reduce=majority)
async def depth(ctx: Context) -> list[int]:
    return [1, -2]
"""


@pytest.mark.timeout(400)
def test_a_released_keyed_stream_reaches_the_command_and_the_client(tmp_path: Path) -> None:
    project = tmp_path / "perps"
    write_project(project, "blank")
    program = blocks(GUIDE, "python")[0].replace("perps = ", "service = ").replace("@perps", "@service")
    program = program.replace('.20")}', '.20"), "broken": 1.5}').replace(
        "Workflow\n", "Workflow, majority\n", 1
    )
    (project / "workflow.py").write_text(program + LIST_STREAM, "utf-8")
    _, execute, read_all, read_one = blocks(GUIDE, "sh")[0].splitlines()
    with local_network(project, operators=1) as shell:
        run_guide_command(shell, "hourglass release publish")
        assert "room for 2,000 keys" in run_guide_command(
            shell, "hourglass workflow validate workflow.py -o json"
        )
        run_guide_command(shell, execute)
        everything = json.loads(run_guide_command(shell, f"{read_all} --phase prices --once -o json"))
        assert everything["values"] == {
            "BTC/USD": {"value": "9512345", "confidence": "0"},
            "ETH/USD": {"value": "351020", "confidence": "0"},
        }
        assert everything["decimals"] == 2
        printed = run_guide_command(shell, f"{read_one} --key broken --phase prices --once")
        assert "BTC/USD  95,123.45 ± 0.00" in printed
        assert "broken  no value in this tick" in printed
        assert json.loads(run_guide_command(shell, f"{read_all} --phase depth --once -o json"))["value"] == [
            "1",
            "-2",
        ]
        network, workflow = (
            load_network(shell.network_file),
            load_workflow(f"{project / 'workflow.py'}:service"),
        )

        async def read() -> Streamed[dict[str, int]]:
            async with open_silent_payer(network) as payer:
                chain, creator = network.chain, str(payer.address)
            async with Client(chain.rpc_url, chain.state_machine, aggregators=network.aggregators) as client:
                async for update in client.stream(
                    workflow, workflow.phases[0], keys=["ETH/USD"], creator=creator
                ):
                    return update
            raise AssertionError("the stream ended")

        update = asyncio.run(read())
    assert (update.value, update.confidence) == ({"ETH/USD": 351_020}, {"ETH/USD": 0})
    assert [leaf.id for leaf in StreamProof.decode(update.proof).keyed] == [key_id("ETH/USD")]
