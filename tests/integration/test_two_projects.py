"""One account publishes the keeper template, and then the oracle template. Both keep their `funding`."""

import json
from dataclasses import replace

import pytest
from integration.published_services import (
    ETHER,
    edit,
    enter,
    gas_deposit,
    install_vault,
    launch,
    problems,
    publish,
    run,
    service,
)
from support.chain.shared_chain import evm

from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import deploy_if_missing
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.gas_deposits import (
    GAS_DEPOSITS,
    GAS_DEPOSITS_0_8,
    GasDeposits,
    Relayers,
    build_call,
)
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.exit_codes import Exit
from hourglass.extensions.delivery.contracts.reimbursement import Reimbursements

__all__ = ["service"]
pytestmark = pytest.mark.usefixtures("cached_reads")
KEEPER, ORACLE = (ETHER * 4 // 5, ETHER // 3), (ETHER * 15 // 4, ETHER)
"""The deposit and the daily limit that each template's `funding` gives the gas deposit."""
HALT_WEI = ETHER // 4
"""The cost of one halt at 500 gwei."""
BOTH = KEEPER[0] + ORACLE[0], KEEPER[1] + ORACLE[1]


async def amounts(service):
    account, _ = await gas_deposit(service)
    return account.balance, account.per_day


async def deposits_of(service):
    return await GasDeposits.of_sponsor(evm(service.world), service.world.admin.address)


async def reserves(service):
    deposits, owner = await deposits_of(service), service.world.admin.address
    return [(await deposits.reserve(owner, each)).size for each in await deposits.targets(owner)]


@pytest.mark.parametrize(
    "has_keeper", [pytest.param(False, marks=pytest.mark.soak), True], ids=["control", "after a keeper"]
)
async def test_a_published_oracle_can_pay_for_a_halt_or_status_says_that_it_cannot(
    service, monkeypatch, has_keeper
):
    await install_vault(service)
    if has_keeper:
        await launch(service, monkeypatch, "keeper")
    await launch(service, monkeypatch, "price-oracle", "oracle")
    account, reserve = await gas_deposit(service)
    is_reported = any("reserve" in text for text in (await problems(service)).values())
    assert reserve >= HALT_WEI or is_reported, f"deposit {account.balance / ETHER}, reserve {reserve / ETHER}"


async def test_each_project_pays_its_part_once_and_gives_it_up_when_it_closes(service, monkeypatch):
    chain, owner = evm(service.world), service.world.admin.address
    await install_vault(service)
    await launch(service, monkeypatch, "keeper")
    assert (await amounts(service), await reserves(service)) == (KEEPER, [0])
    launched = await launch(service, monkeypatch, "price-oracle", "oracle")
    assert (await amounts(service), await reserves(service)) == (BOTH, [ETHER // 4, 2 * ETHER])
    assert "4.3 ETH" in launched.output, "the forecast omits only the keeper's reserve"
    for name in ("service", "oracle"):
        enter(service, monkeypatch, name)
        assert "Plan for chain" not in (await publish(service)).output

    # The reserve pays for the keeper's action once the oracle has left nothing else.
    forwarder, feed = await (await deposits_of(service)).targets(owner)
    await service.command("gas withdraw 2.3")
    aggregator = Reimbursements(chain, (await chain.aggregators())[0])
    offers = [await aggregator.offer(owner, each, is_feed=True) for each in (forwarder, feed)]
    assert [bool(each.refusal) for each in offers] == [False, True]

    edit(service, "hourglass.yaml", "per_day: 2 ether", "per_day: 4 ether")
    await publish(service)
    assert await amounts(service) == (ETHER * 9 // 4, KEEPER[1] + 2 * ORACLE[1])
    await service.command("fees deposit 0 --per-day 6")
    assert (await amounts(service))[1] == KEEPER[1] + 3 * ORACLE[1]
    await service.command("fees deposit 0 --per-day 4")
    await run(service, "release close --yes")
    assert (await amounts(service), await reserves(service)) == ((ETHER * 9 // 4, KEEPER[1]), [ETHER // 4])


async def test_a_deposit_of_release_0_8_0_gets_the_second_part_and_moves_with_its_reserve(
    service, monkeypatch
):
    world, chain, owner = service.world, evm(service.world), service.world.admin.address
    await install_vault(service)
    released = Build("GasDeposits", "4362441f").contract.bytecode
    await deploy_if_missing(chain, TransactionSender(chain, world.admin), released)
    await world.send(build_call(GAS_DEPOSITS_0_8, "deposit", owner, value_wei=KEEPER[0]))
    listed = service.third_party, *await chain.aggregators()
    await world.send(build_call(GAS_DEPOSITS_0_8, "setTerms", KEEPER[1], 500 * 10**9, listed))
    await launch(service, monkeypatch, "keeper")
    assert "hourglass gas move" in (await launch(service, monkeypatch, "price-oracle", "oracle")).output
    await publish(service)
    assert (await amounts(service), await reserves(service)) == (BOTH, [0, 2 * ETHER])

    _, feed = await (await deposits_of(service)).targets(owner)
    await service.command(f"gas cover {feed} --reserve 0.2")
    assert "0.2 ETH" in await (await deposits_of(service)).explain_low_reserve(owner, feed, frozenset())
    before, _ = await gas_deposit(service)
    await service.command("gas move")
    moved = await deposits_of(service)
    assert (moved.address, await moved.relayers(owner)) == (
        GAS_DEPOSITS,
        Relayers(listed[:1], chain.state_machine),
    )
    assert replace(await moved.account(owner), available=before.available) == before
    assert await reserves(service) == [0, ETHER // 5]

    for name in ("service", "oracle"):
        enter(service, monkeypatch, name)
        await publish(service)
    assert await amounts(service) == BOTH
    assert await reserves(service) == [ETHER // 4, ETHER // 5], "the chosen size has moved too"


async def test_a_reserve_that_lacked_money_grows_after_a_top_up_but_only_with_consent(service, monkeypatch):
    await install_vault(service)
    await launch(service, monkeypatch, "price-oracle", "oracle")
    owner, deposits = service.world.admin.address, await deposits_of(service)
    (feed,) = await deposits.targets(owner)
    # What a publication with a deposit of 0.4 ether has left.
    await service.world.send(build_call(GAS_DEPOSITS, "setReserve", feed, ETHER // 5, b""))
    ran = await publish(service, "")
    assert (ran.exit_code, await reserves(service)) == (0, [ETHER // 5])
    assert "No reserve is raised" in ran.output
    assert "Reserve " in ran.output.partition("Skipped:")[2]
    await publish(service)
    assert await reserves(service) == [ORACLE[0] // 2]
    assert not await (await deposits_of(service)).explain_low_reserve(owner, feed, frozenset())


async def limits(service):
    """Return the daily limits of the vault and of the gas deposit."""
    vault = await AtCostVault.current(evm(service.world))
    return await vault.budget(service.world.admin.address), (await amounts(service))[1]


async def test_no_command_in_one_project_undoes_a_choice_in_another(service, monkeypatch):
    chain, owner = evm(service.world), service.world.admin.address
    await install_vault(service)
    await launch(service, monkeypatch, "keeper")
    await launch(service, monkeypatch, "price-oracle", "oracle")
    forwarder, feed = await (await deposits_of(service)).targets(owner)
    await service.command(f"gas cover {forwarder} --reserve 0.05")
    await service.command(f"gas cover {feed} --reserve 0.5")
    await service.command("fees deposit 0 --per-day 10")
    await publish(service)
    assert await reserves(service) == [ETHER // 20, ETHER // 2]

    enter(service, monkeypatch, "service")
    ran = await run(service, "fees deposit 0 --per-day 3 -o json")
    assert await limits(service) == (7 * ETHER, 6 * ETHER)
    assert "gas deposit: 0 ETH, up to 6 ETH a day" in ran.stdout
    assert "gas deposit includes 5 ETH for your other projects" in " ".join(ran.output.split())

    ran = await run(service, "fees deposit 0 --per-day 0")
    assert await limits(service) == (0, 0)
    assert "gas deposit also stops your other projects" in " ".join(ran.output.split())
    aggregator = Reimbursements(chain, (await chain.aggregators())[0])
    assert (await aggregator.offer(owner, forwarder, is_feed=True)).refusal

    await service.command("fees deposit 0 --per-day 3")
    await run(service, "release close --yes")
    assert await limits(service) == (7 * ETHER, 5 * ETHER), "the cancelled stream still has a lock"
    await service.world.advance(2 * 3_600)
    await run(service, "release close --yes")
    assert await limits(service) == (5 * ETHER, 5 * ETHER)


async def test_a_close_keeps_a_limit_that_serves_a_project_without_a_record(service, monkeypatch):
    world, chain, owner = service.world, evm(service.world), service.world.admin.address
    await install_vault(service)
    released = Build("GasDeposits", "4362441f").contract.bytecode
    await deploy_if_missing(chain, TransactionSender(chain, world.admin), released)
    await world.send(build_call(GAS_DEPOSITS_0_8, "deposit", owner, value_wei=KEEPER[0]))
    await world.send(
        build_call(GAS_DEPOSITS_0_8, "setTerms", KEEPER[1], 500 * 10**9, await chain.aggregators())
    )
    await launch(service, monkeypatch, "keeper")
    edit(service, "hourglass.yaml", "per_day: 1 ether", "per_day: 2.9 ether")
    await launch(service, monkeypatch, "price-oracle", "oracle")
    await service.command("gas limit 1")  # 0.8.0 left the largest of the projects' limits, not their sum
    await service.command("gas move")
    enter(service, monkeypatch, "service")
    await publish(service)
    ran = await run(service, "release close --yes")
    assert (await amounts(service))[1] == ORACLE[1]
    assert "1 ETH a day, as before, because another service has no recorded part" in " ".join(
        ran.output.split()
    )


async def test_a_renamed_workflow_keeps_its_parts(service, monkeypatch):
    await install_vault(service)
    await launch(service, monkeypatch, "keeper")
    before = await limits(service)
    edit(service, "workflow.py", 'Workflow("service"', 'Workflow("renamed"')
    (service.folder / "addresses.json").unlink()
    enter(service, monkeypatch, "service")
    await service.command("deploy contracts")
    for options in ("--yes --project service", "--yes --project service", "--yes"):
        ran = await publish(service, options)
        await service.world.advance(2 * 86_400 + 1)
    assert (ran.exit_code, await amounts(service), await limits(service)) == (0, KEEPER, before)
    ran = await run(service, "release close service --yes")
    assert "Give up" not in ran.output
    assert await limits(service) == before


async def test_no_publication_undoes_a_stop(service, monkeypatch):
    await install_vault(service)
    await launch(service, monkeypatch, "price-oracle", "oracle")
    oracle_limits = await limits(service)
    await service.command("fees deposit 0 --per-day 0")
    for ran in (await launch(service, monkeypatch, "keeper", exit_code=Exit.PENDING), await publish(service)):
        said = " ".join(ran.output.split())
        assert "has no daily budget" in said
        assert "has a daily limit of 0" in said
        assert "other services take" in said
    assert (await amounts(service), await limits(service)) == ((BOTH[0], 0), (0, 0))

    enter(service, monkeypatch, "oracle")
    await service.command("fees deposit 0 --per-day 2")
    assert await limits(service) == (oracle_limits[0] + 2 * KEEPER[1], BOTH[1]), "both parts were recorded"


@pytest.mark.parametrize("chosen", [None, "0.1"])
async def test_only_the_successor_of_a_replaced_forwarder_has_a_reserve(service, monkeypatch, chosen):
    await install_vault(service)
    await launch(service, monkeypatch, "keeper")
    (old,) = await (await deposits_of(service)).targets(service.world.admin.address)
    if chosen:
        await service.command(f"gas cover {old} --reserve {chosen}")
    file = service.folder / "addresses.json"
    addresses = json.loads(file.read_text())
    del addresses["31337"]["Forwarder"]
    file.write_text(json.dumps(addresses))
    call = "      - $Target.performUpkeep(bytes)\n"
    edit(service, "hourglass.yaml", call, f"{call}      - $Target.pause()\n")
    enter(service, monkeypatch, "service")
    await service.command("deploy contracts")
    await publish(service)
    await service.world.advance(2 * 86_400 + 1)
    said = " ".join((await publish(service)).output.split())
    assert f"hourglass gas cover {old} --max-gas 0" in said
    assert "Plan for chain" not in (await publish(service)).output
    await launch(service, monkeypatch, "price-oracle", "oracle")
    assert await reserves(service) == [0, ETHER // 10 if chosen else ETHER // 4, 2 * ETHER]
