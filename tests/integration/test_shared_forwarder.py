"""An insurance pays and rejects claims through one real forwarder. The tests sign in place of the operators."""

import asyncio
import os
import re
import shutil
import subprocess
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
from integration.published_services import edit, problems, run, service
from integration.test_shipped_settings import Service
from support.chain.consumer_contracts import set_consumer
from support.chain.fee_vaults import create
from support.chain.foundry import COMPILER, forge
from support.chain.shared_chain import evm
from support.folders import ROOT

from hourglass import Call
from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.builds import Build
from hourglass.chain.encoding.codec import load_contract
from hourglass.cli.common.network import load_network
from hourglass.cli.workflow.review import review_workflow
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.gas_needs import explain_action_gas
from hourglass.operations.payer import Payer
from hourglass.operations.services.monitor import ServiceMonitor, list_declared_services
from hourglass.project.contract_addresses import read_addresses, write_addresses
from hourglass.testing.story import calldata
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.review.definition_warnings import Severity
from hourglass.workflow.streams.actions import Action, encode_calls

__all__ = ["service"]

pytestmark = pytest.mark.usefixtures("cached_reads")

RAIN, PAY, REJECT = range(3)
HOLDERS = [Address((0x10000 + number).to_bytes(20)) for number in range(40)]


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("rain-cover")
    shutil.copytree(ROOT / "tests/support/projects/rain_cover", folder, dirs_exist_ok=True)
    subprocess.run([forge(), "build"], cwd=folder, env=os.environ | COMPILER, capture_output=True, check=True)
    return folder


@dataclass
class Insurance:
    service: Service
    cover: Address
    forwarder: Address

    def payouts(self, claim: int, holders: list[Address] = HOLDERS) -> list[Call]:
        return [
            Call(self.cover, calldata("pay(uint256,address,uint256)", claim, each, 80)) for each in holders
        ]

    async def certify(self, rain_mm: int, phase: int, calls: list[Call]) -> ExecutionId:
        world, workflow = self.service.world, await self.service.workflow("rain-cover")
        execution = await world.execute(workflow.workflow_id, b"")
        for index, result in ((RAIN, rain_mm.to_bytes(32)), (phase, encode_calls(calls))):
            await world.send(await world.build_result_submission(execution, index, result))
        return execution

    async def read(self, function: str, claim: int) -> int:
        return int.from_bytes(
            await evm(self.service.world).call_latest(self.cover, calldata(function, claim))
        )

    async def refusal(self, execution: ExecutionId, phase: str) -> str:
        ran = await run(self.service, f"workflow deliver 0x{execution.hex()} {phase}")
        assert ran.exit_code == 1, ran.output
        return ran.stderr

    async def errors(self) -> str:
        network = load_network(self.service.folder.with_name("network.yaml"))
        review = await review_workflow("workflow.py", (), None, network)
        return " ".join(finding.text for finding in review.findings if finding.severity is Severity.ERROR)


@pytest.fixture
async def insurance(service: Service, project: Path) -> Insurance:
    await asyncio.to_thread(shutil.copytree, project, service.folder, dirs_exist_ok=True)
    for line in ("deploy contracts", "workflow register workflow.py"):
        await service.command(line)
    named = read_addresses(service.folder, service.anvil.chain_id)
    cover, forwarder = named["Cover"], named["Forwarder"]
    await service.anvil.request("anvil_setBalance", str(cover), hex(10**18))
    await service.world.send(CallContract(cover, calldata("setAssessor(address)", forwarder)))
    admit = "allowStarter", str(service.world.admin.address), True
    await service.send(named["Policy"], "TrustPolicy", *admit)
    return Insurance(service, cover, forwarder)


async def test_forty_holders_are_paid_and_a_dry_claim_is_rejected_through_one_forwarder(
    insurance, monkeypatch
):
    service = insurance.service
    assert (await service.command(f"consumer {insurance.forwarder}"))["phase"] == [PAY, REJECT]
    flood = await insurance.certify(80, PAY, insurance.payouts(1))

    refusal = await insurance.refusal(flood, "pay")
    needed = int(
        re.search(r"needs about ([\d,]+), and its `gas_limit` is 500,000", refusal)[1].replace(",", "")
    )
    rescue = re.search(r"`hourglass (workflow deliver .*?)`", refusal)[1]
    assert rescue in (await problems(service))["consumer_failed"]
    report = {"phase": PAY, "state": "failing", "error": refusal, "next_try_in_s": 15}
    monkeypatch.setattr("hourglass.cli.common.delivery_states.fetch_delivery_reports", lambda *_: [report])
    for phase in ("", "pay"):
        why = await service.command(f"why 0x{flood.hex()} {phase}")
        assert (why["cause"], rescue in why["sentence"]) == ("consumer_failed", True)
    assert 0.9 * needed < (await service.command(rescue))["gas used"] < 1.1 * needed
    assert await insurance.read("paidCount(uint256)", 1) == 40
    assert (await service.command(rescue))["gas used"] == 0

    dry = await insurance.certify(10, REJECT, [Call(insurance.cover, calldata("reject(uint256)", 2))])
    await service.command(f"workflow deliver 0x{dry.hex()} reject")
    assert await insurance.read("rejected(uint256)", 2) == 1
    assert "consumer_failed" not in await problems(service)

    # The creator's key can name the forwarder for any phase.
    version = await service.workflow("rain-cover")
    route = service.deployed.deliveries, service.world.admin, version.workflow_id, RAIN, insurance.forwarder
    await set_consumer(service.world.chain, *route)
    assert "OtherPhase" in await insurance.refusal(dry, "rain")


async def test_status_simulates_a_listed_call_whose_arguments_are_all_fixed(service: Service, project: Path):
    await asyncio.to_thread(shutil.copytree, project, service.folder, dirs_exist_ok=True)
    edit(service, "hourglass.yaml", "$Cover.reject(uint256)", "$Cover.reject(uint256): [2]")
    for line in ("deploy contracts", "workflow register workflow.py"):
        await service.command(line)
    named = read_addresses(service.folder, service.anvil.chain_id)
    await service.world.send(
        CallContract(named["Cover"], calldata("setAssessor(address)", service.world.admin.address))
    )
    assert "reject(uint256)" in (await problems(service))["call_fails"]
    await service.world.send(
        CallContract(named["Cover"], calldata("setAssessor(address)", named["Forwarder"]))
    )
    assert "call_fails" not in await problems(service)


async def test_a_rescue_succeeds_if_an_aggregator_delivers_first(insurance, monkeypatch):
    execution, send = await insurance.certify(80, PAY, insurance.payouts(1, HOLDERS[:1])), Payer.send

    async def lose_the_race(payer: Payer, call: CallContract) -> object:
        await insurance.service.world.send(call)
        return await send(payer, call)

    monkeypatch.setattr(Payer, "send", lose_the_race)
    shown = await insurance.service.command(f"workflow deliver 0x{execution.hex()} pay --gas-limit 900000")
    assert (shown["state"], shown["gas used"]) == ("delivered", 0)


async def test_only_calls_that_more_gas_would_help_are_said_to_need_it(insurance):
    rejected = await insurance.certify(80, PAY, insurance.payouts(1, HOLDERS[:1] * 2))
    assert "ran out of gas" not in await insurance.refusal(rejected, "pay")

    async def explain(calls: list[Call]) -> str:
        action = Action(tuple(calls), insurance.forwarder, gas_limit=500_000)
        return await explain_action_gas(insurance.service.world.chain, action)

    assert re.search(r"needs about 2,\d+,000.*gas_limit=3_\d+_000\)`$", await explain(insurance.payouts(2)))
    assert await explain(insurance.payouts(2, HOLDERS[:3])) == ""
    assert await explain(insurance.payouts(2, HOLDERS + HOLDERS[:1])) == ""


async def test_a_deployed_forwarder_with_other_phases_or_of_0_8_0_is_an_error(insurance):
    service, chain = insurance.service, evm(insurance.service.world)
    assert await insurance.errors() == ""
    original = (service.folder / "workflow.py").read_text()
    edit(service, "workflow.py", "not_(flooded)", "flooded")
    edit(service, "workflow.py", "deliver_to=", 'calls_expire="never", deliver_to=')
    assert "is for phases that exclude each other" in await insurance.errors()
    without_reject = "".join(original.rsplit('deliver_to=contract_address("Forwarder"),', 1))
    (service.folder / "workflow.py").write_text(without_reject)
    assert "serves phase 1 and 2, but 'pay' is phase 1" in await insurance.errors()

    (service.folder / "workflow.py").write_text(original)
    named = read_addresses(service.folder, chain.chain_id)
    (phases,) = await chain.view(load_contract("ResultForwarder"), insurance.forwarder, "phaseIndex")
    terms = service.deployed.deliveries, service.world.admin.address, "rain-cover", named["Policy"], phases
    code = Build("ResultForwarder", "4362441f").contract.encode_creation_code(
        (*terms, bytes(32), 0), [(insurance.cover, bytes(4))]
    )
    write_addresses(
        service.folder, chain.chain_id, named | {"Forwarder": await create(chain, service.world.admin, code)}
    )
    with pytest.raises(ConfigError, match=r"0\.8\.0, whose forwarders cannot serve several phases"):
        await service.command("workflow register workflow.py")


async def test_a_forwarder_of_0_9_0_stays_valid_and_gets_a_warning_only_for_tokens(insurance):
    service, chain = insurance.service, evm(insurance.service.world)
    network = load_network(service.folder.with_name("network.yaml"))
    named = read_addresses(service.folder, chain.chain_id)
    (phases,) = await chain.view(load_contract("ResultForwarder"), insurance.forwarder, "phaseIndex")
    terms = service.deployed.deliveries, service.world.admin.address, "rain-cover", named["Policy"], phases
    listed = "pay(uint256,address,uint256)", "reject(uint256)", "transfer(address,uint256)"
    calls = [(insurance.cover, parse_function_signature(each).selector) for each in listed]

    async def is_warned(release: str | None) -> bool:
        code = Build("ResultForwarder", release).contract.encode_creation_code((*terms, bytes(32), 0), calls)
        forwarder = await create(chain, service.world.admin, code)
        write_addresses(service.folder, chain.chain_id, named | {"Forwarder": forwarder})
        findings = (await review_workflow("workflow.py", (), None, network)).findings
        assert [each for each in findings if each.severity is Severity.ERROR] == []
        return any(each.rule == "unchecked_result" and str(forwarder) in each.text for each in findings)

    assert not await is_warned("e86bcb3c")
    edit(service, "hourglass.yaml", "    calls:\n", f"    calls:\n      - $Cover.{listed[2]}\n")
    assert (await is_warned("e86bcb3c"), await is_warned(None)) == (True, False)

    for release in ("e86bcb3c", None):
        await is_warned(release)
        await service.command("workflow register workflow.py")
        async with AsyncExitStack() as stack:
            declared = list_declared_services(service.folder, network)
            (health,) = await ServiceMonitor(stack, network, declared, service.world.admin.address).read()
        assert sum(listed[2] in note for note in health.notes) == (release is not None)
        assert [each for each in health.problems if listed[2] in each.detail] == []
