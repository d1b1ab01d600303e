"""Commands on a deployed forwarder. The tests sign in place of the operators."""

import pytest
from integration.test_feed_meaning import edit
from integration.test_policy_terms import ON_EVENT, imitate_real_network, notes_of, require_free_refusal
from integration.test_shipped_settings import NAME, Feed, Service, service, upkeep_action

from hourglass.cli.common.network import load_network
from hourglass.cli.workflow.review import review_workflow
from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import read_addresses, write_addresses
from hourglass.workflow.review.definition_warnings import Severity

__all__ = ["service"]

pytestmark = pytest.mark.usefixtures("cached_reads")

WATCH = '@keeper.watch(every="1m",'
FIRST_PHASE = (
    "@keeper.immediate(timeout=60)\nasync def first(ctx: Context) -> int:\n    return 1\n\n\n" + WATCH
)


async def test_a_deployed_forwarder_that_no_longer_fits_stops_every_command_before_it_pays(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    imitate_real_network(service, monkeypatch, "keeper")
    edit(
        service,
        "hourglass.yaml",
        "delay: 2d",
        "min_stake: 50 wei, operator_sets: [1, 2], threshold: 51%, list_starters: true",
    )
    chain_id, network = service.anvil.chain_id, load_network(service.folder.with_name("network.yaml"))
    edit(service, "hourglass.yaml", "stand_ins:\n  Target: [Auctions]\n", "")
    write_addresses(service.folder, chain_id, {"Target": service.third_party})
    await require_free_refusal(service, "deploy contracts", f"has no contract at {service.third_party}")
    await service.anvil.request("anvil_setCode", str(service.third_party), "0x00")
    edit(service, "hourglass.yaml", "(bytes)", "(uint256)")
    await require_free_refusal(service, "deploy contracts", r"Add `\$Target.performUpkeep\(bytes\)`")
    edit(service, "hourglass.yaml", "(uint256)", "(bytes)")
    await service.command("deploy contracts")

    async def errors() -> str:
        review = await review_workflow("workflow.py", (), None, network)
        return " ".join(finding.text for finding in review.findings if finding.severity is Severity.ERROR)

    assert await errors() == ""
    mirror = service.anvil.rpc_url.replace("http", "https")  # no agent runs, so nothing requests it
    for file, old, new, problem in (
        ("hourglass.yaml", "(bytes)\n", "(bytes)\n      - $Target.poke()\n", "does not allow .*poke"),
        ("workflow.py", WATCH, ON_EVENT, "is a StreamForwarder, but 'upkeep' needs a ResultForwarder"),
        ("workflow.py", WATCH, FIRST_PHASE, "serves phase 0, but 'upkeep' is phase 1"),
        ("workflow.py", "operator_set=1", "operator_set=2", "not set 2"),
        ("workflow.py", "66.67%", "60%", "needs 66.67% of the stake"),
    ):
        edit(service, file, old, new)
        assert "must admit the new address" in await errors(), problem
        assert "must admit the new address" in await notes_of(service, "deploy contracts")
        for command in (f"release publish --yes --mirror {mirror}", "workflow register workflow.py"):
            await require_free_refusal(service, command, problem)
        edit(service, file, new, old)

    await service.anvil.request("anvil_setCode", str(service.third_party), "0x")
    assert "has no contract at" in await errors()
    policy = read_addresses(service.folder, chain_id)["Policy"]
    edit(service, "workflow.py", 'contract_address("Forwarder")', f'"{policy}"')
    assert "is no forwarder, but 'upkeep' needs a StreamForwarder" in await errors()


async def test_a_stream_forwarder_shows_its_list_and_its_last_action(service: Service) -> None:
    await service.deploy("keeper")
    forwarder, target = Feed(service, service.named["Forwarder"], NAME), service.named["Target"]
    shown = await service.command(f"consumer {forwarder.address}")
    assert (shown["contract"], shown["last action"], shown["calls expire after"]) == (
        "StreamForwarder",
        "none",
        "2m",
    )
    assert shown["allowed calls"] == [f"{target}.performUpkeep(bytes) on Target"]

    action = await upkeep_action(service)
    transaction = "0x" + (await forwarder.act(action)).tx_hash.hex()
    shown = await service.command(f"consumer {forwarder.address}")
    assert transaction in shown["last action"]
    assert shown["last calls"][0].startswith("Target.performUpkeep(performData=0x")


async def test_a_local_network_omits_a_forwarder_that_no_phase_delivers_to(service: Service) -> None:
    write_project(service.folder, "keeper")
    edit(
        service,
        "workflow.py",
        f'{WATCH} deliver_to=contract_address("Forwarder"))',
        "@keeper.immediate(timeout=60)",
    )
    assert "Forwarder is not deployed" in await notes_of(service, "deploy contracts")
    assert {*read_addresses(service.folder, service.anvil.chain_id)} == {"Policy", "Target"}


async def test_a_result_forwarder_shows_its_list(service: Service) -> None:
    write_project(service.folder, "keeper")
    edit(service, "workflow.py", WATCH, ON_EVENT)
    deployed = {row["contract"]: row["address"] for row in await service.command("deploy contracts")}
    shown = await service.command(f"consumer {deployed['Forwarder']}")
    assert (shown["contract"], shown["input hash"]) == ("ResultForwarder", "any input")
    assert shown["allowed calls"] == [f"{deployed['Target']}.performUpkeep(bytes) on Target"]
