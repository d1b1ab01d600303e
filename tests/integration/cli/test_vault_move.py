"""`release publish` moves a payer to the next fee vault before the switch, on the real contracts without nodes."""

from dataclasses import dataclass

import pytest
from integration.cli.test_one_balance import (
    ETHER,
    connect,
    declare_keeper,
    declare_second_project,
    install_vault,
    said,
)
from support.chain.fee_vaults import RELEASE_0_8_0, RELEASE_0_9_0, TERMS
from support.projects.declared_projects import Author
from surface.entries import SNAPSHOT, breaks, read_snapshot

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.roles import ROLES
from hourglass.chain.contracts.timelock import Timelock
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.reading.event_reader import EventReader
from hourglass.errors import ChainError
from hourglass.operations.payer import Payer
from hourglass.operations.timelocked import send_as_owner
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

pytestmark = pytest.mark.processes
DELAY_S = 600


async def deploy(payer: Payer, name: str, *arguments: object, release: str | None = None) -> Address:
    build = Build(name, release)
    await payer.deploy(name, build.contract.encode_creation_code(*arguments))
    return build.create2_address(*arguments)


async def assert_recorded_fields(author: Author, case: str) -> None:
    """Compare `fees show` with the snapshot of the fields that exist only around a switch."""
    answer = await author.user.run_json("fees", "show")
    types = {f"fees show ({case}): {name}": type(value).__name__ for name, value in answer.items()}
    recorded = {
        key: kind for key, kind in read_snapshot(SNAPSHOT / "answers")["vault-move"].items() if case in key
    }
    assert recorded
    assert breaks(recorded, types) == []


@dataclass
class Switch:
    """The AVS's owner, who replaces the vault through a timelock."""

    author: Author
    timelock: Address
    old: Address
    new: Address

    @classmethod
    async def deploy(cls, author: Author, recounts_release: str | None = None) -> Switch:
        async with connect(author) as payer:
            chain, owners = payer.chain, [payer.address]
            machine, (verifier,) = chain.state_machine, await chain.read("verifier")
            timelock = await deploy(payer, "TimelockController", DELAY_S, owners, owners, ZERO_ADDRESS)
            for role in ("admin", "fee-manager"):
                await payer.send(
                    CallContract(machine, chain.machine.encode_call("grantRole", ROLES[role], timelock))
                )
            modules = (
                await deploy(payer, "VaultStarts", machine),
                await deploy(payer, "VaultRecounts", machine, release=recounts_release),
                await deploy(payer, "VaultPayouts", machine, verifier),
            )
            (old,) = await chain.read("feeVault")
            return cls(author, timelock, old, await deploy(payer, "AtCostVault", machine, *modules))

    async def advance(self, seconds: int = 0) -> str:
        """Schedule the switch, or execute it if it is due after this time."""
        async with connect(self.author) as payer:
            chain = payer.chain
            await chain.rpc.request("evm_increaseTime", seconds)
            await chain.rpc.request("evm_mine")
            assert await Timelock.find(chain, self.timelock) is not None
            calls = [
                AtCostVault(chain, self.new).build_set_terms_call(TERMS),
                CallContract(chain.state_machine, chain.machine.encode_call("setFeeVault", self.new)),
            ]
            return (await send_as_owner(payer, self.timelock, calls)).state

    async def prepared(self) -> tuple[int, int]:
        async with connect(self.author) as payer:
            account = await AtCostVault(payer.chain, self.new).account(payer.address)
            return account.balance, account.budget

    async def start(self, schedule: str) -> Address:
        """Send a schedule's due start, and return the vault in which the author paid for it."""
        async with connect(self.author) as payer:
            call = CallContract(Address.parse(schedule), load_contract("TimedSchedule").encode_call("start"))
            await payer.chain.rpc.request("evm_increaseTime", 60)
            await payer.chain.rpc.request("evm_mine")
            (execution,) = (await payer.send(call)).started_executions
            escrows = {
                at: await AtCostVault(payer.chain, at).escrow(execution) for at in (self.old, self.new)
            }
            (vault,) = (at for at, escrow in escrows.items() if escrow and escrow.payer == payer.address)
            return vault


@pytest.mark.parametrize("release", [RELEASE_0_9_0, pytest.param(RELEASE_0_8_0, marks=pytest.mark.soak)])
async def test_a_payer_that_publishes_while_the_switch_waits_misses_no_start(
    author: Author, release: str
) -> None:
    await install_vault(author, release)
    declare_second_project(author, per_day="1 ether")
    other = (await author.publish())["schedules"][0]["schedule"]
    deliveries = declare_keeper(author, per_day="2 ether")
    published = await author.publish()
    own, exposure = published["schedules"][0]["schedule"], published["owner can take"]
    assert (exposure["is capped"], exposure["per day"]) == (False, exposure["balance"])
    switch = await Switch.deploy(author)
    await author.publish()
    assert author.sent == [], "anyone can deploy the next vault"

    assert await switch.advance() == "scheduled"
    assert "run `hourglass release publish`" in await said(author, "fees", "show")
    assert switch.new.hex() in (await said(author, *author.write())).lower().partition("skipped:")[2]
    assert await switch.prepared() == (0, 0), "a script without --yes pays nothing"
    await author.publish()
    budget = 3 * ETHER if release == RELEASE_0_9_0 else 2 * ETHER
    assert await switch.prepared() == (ETHER, budget)
    await author.user.run_json("fees", "withdraw", "--vault", str(switch.new))
    assert "not ready there: its balance is 0 ETH" in await said(author, "fees", "show")
    assert "not ready there: its balance is 0 ETH" in " ".join(
        (await author.user.run("status")).output.split()
    )
    exposed = int((await author.publish())["owner can take"]["balance"])
    assert (await switch.prepared(), exposed) == ((ETHER, budget), int(exposure["balance"]) + ETHER)
    for per_day in (0, budget):
        await author.user.run_json(
            "fees", "deposit", "0", "--per-day", str(per_day // ETHER), "--vault", str(switch.old)
        )
        assert await switch.prepared() == (ETHER, per_day)
    await author.publish()
    assert author.sent == []
    assert await switch.start(own) == switch.old
    await assert_recorded_fields(author, "before a switch")

    assert await switch.advance(DELAY_S) == "done"
    assert await switch.start(other) == switch.new, "one publication keeps every service running"
    withdraw = f"hourglass fees withdraw --vault {switch.old}"
    shown = await said(author, *author.write())
    assert (shown.count(withdraw), author.sent) == (1, [])
    assert "executions still run there" in await said(author, "fees", "withdraw", code=1)
    assert withdraw in await said(author, "fees", "show")
    assert "in replaced vaults" in shown
    await assert_recorded_fields(author, "after a switch")
    assert withdraw in " ".join((await author.user.run("status")).output.split())
    async with connect(author) as payer:
        assert await AtCostVault(payer.chain, switch.new).sponsors(payer.address, Address.parse(deliveries))
    assert "only their locks pay" in await said(author, *withdraw.split()[1:])
    assert "still holds 0 ETH" in await said(author, *author.write())


async def test_a_stream_that_locks_more_than_three_budgets_is_not_ready(author: Author) -> None:
    await install_vault(author, RELEASE_0_9_0)
    declare_keeper(author, per_day="0.05 ether", deposit="2 ether")
    author.source = author.source.replace('interval="1m", timeout="2d"', 'interval="1s", timeout="7d"')
    schedule = (await author.publish())["schedules"][0]["schedule"]
    switch = await Switch.deploy(author)
    await switch.advance()
    assert "After the switch, starts that need" in await said(author, *author.write(), "--yes")
    assert await switch.start(schedule) == switch.old
    assert "not ready there: starts that need" in await said(author, "fees", "show")


async def test_a_safes_batch_prepares_the_next_vault_only_with_yes(author: Author) -> None:
    await install_vault(author, RELEASE_0_9_0)
    safe = author.user.safe.address
    async with connect(author) as payer:
        allow = payer.chain.machine.encode_call("authorizeWorkflowCreator", str(safe), True)
        await payer.send(CallContract(payer.chain.state_machine, allow))
    declare_keeper(author, per_day="1 ether")
    await author.user.do(*author.write())
    switch = await Switch.deploy(author)
    await switch.advance()
    assert (await author.user.propose(*author.write()))["batches"] == []
    await author.user.do(*author.write(), "--yes")
    async with connect(author) as payer:
        account = await AtCostVault(payer.chain, switch.new).account(safe)
    assert (account.balance, account.budget) == (ETHER, ETHER)


async def test_a_stop_after_a_switch_needs_no_log_search(
    author: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def publish_both() -> None:
        for declare in (declare_keeper, declare_second_project):
            declare(author, per_day="1 ether")
            await author.publish()

    await install_vault(author, RELEASE_0_9_0)
    await publish_both()
    switch = await Switch.deploy(author)
    await switch.advance()
    await publish_both()
    await switch.advance(DELAY_S)
    await said(author, "fees", "deposit", "0", "--per-day", "3", "--vault", str(switch.new))

    async def refuse(_reader: object, query: dict[str, object]) -> None:
        raise ChainError(Reason.ENDPOINT_REFUSED, f"The plan's quota for log queries is spent: {query}")

    with monkeypatch.context() as patch:
        patch.setattr(EventReader, "_get_logs", refuse)
        await said(author, "fees", "deposit", "0", "--per-day", "0")
    async with connect(author) as payer:
        assert await AtCostVault(payer.chain, switch.new).budget(payer.address) == 0


async def test_a_stop_and_a_revocation_survive_the_switch(author: Author) -> None:
    await install_vault(author, RELEASE_0_9_0)
    deliveries = declare_keeper(author, per_day="1 ether")
    await author.publish()
    await said(author, "fees", "allow", "0")
    await said(author, "fees", "deposit", "0", "--per-day", "0")
    switch = await Switch.deploy(author)
    await switch.advance()
    await switch.advance(DELAY_S)
    warning = " ".join((await author.user.run(*author.write(), "--yes")).output.split())
    assert "has no daily budget" in warning
    assert "To continue, run `hourglass fees deposit ETHER --per-day ETHER`" in warning
    assert await switch.prepared() == (0, 0)
    await said(author, "fees", "deposit", "1", "--per-day", "1")
    await author.user.run(*author.write(), "--yes")
    assert await switch.prepared() == (ETHER, ETHER)
    async with connect(author) as payer:
        assert not await AtCostVault(payer.chain, switch.new).sponsors(payer.address, deliveries)


@pytest.mark.parametrize("code", [1, 2], ids=["unchanged", "a new version"])
async def test_a_limit_on_deliveries_survives_the_switch(author: Author, code: int) -> None:
    await install_vault(author, RELEASE_0_9_0)
    deliveries = declare_keeper(author, per_day="1 ether")
    await author.publish()
    await said(author, "fees", "allow", "0.01")
    switch = await Switch.deploy(author)
    await switch.advance()
    await switch.advance(DELAY_S)
    await author.publish(code)
    async with connect(author) as payer:
        vault = AtCostVault(payer.chain, switch.new)
        assert not await vault.sponsors(payer.address, deliveries)
        assert (await vault.allowance(payer.address, deliveries)).per_day == ETHER // 100


async def test_a_project_without_a_schedule_that_moves_late_adds_nothing(author: Author) -> None:
    def declare_other() -> None:
        declare_second_project(author, per_day="1 ether")
        author.source = author.source.replace('ticker.every("1m")', "")

    await install_vault(author, RELEASE_0_9_0)
    declare_other()
    await author.publish()
    declare_keeper(author, per_day="2 ether")
    await author.publish()
    switch = await Switch.deploy(author)
    await switch.advance()
    await author.publish()
    await switch.advance(DELAY_S)
    declare_other()
    await author.publish()
    assert await switch.prepared() == (ETHER, 3 * ETHER)


@pytest.mark.soak
async def test_projects_that_shared_a_budget_of_0_8_0_publish_unattended_after_the_switch(
    author: Author,
) -> None:
    await install_vault(author, RELEASE_0_8_0)

    async def publish_both() -> None:
        for declare in (declare_keeper, declare_second_project):
            declare(author, per_day="1 ether")
            await author.publish()

    await publish_both()
    switch = await Switch.deploy(author)
    await switch.advance()
    await publish_both()
    await switch.advance(DELAY_S)
    await said(author, *author.write())
    assert await switch.prepared() == (2 * ETHER, ETHER)


async def test_nothing_is_paid_into_a_scheduled_vault_that_is_not_this_releases_build(author: Author) -> None:
    await install_vault(author, RELEASE_0_8_0)
    declare_keeper(author, per_day="0.1 ether")
    await author.publish()
    await Switch.deploy(author)
    switch = await Switch.deploy(author, recounts_release=RELEASE_0_8_0)
    await switch.advance()
    await author.publish()
    assert author.sent == []
    await switch.advance(DELAY_S)
    assert (await author.publish())["owner can take"]["is capped"] is False


async def test_closing_before_the_switch_returns_the_prepared_balance(author: Author) -> None:
    await install_vault(author, RELEASE_0_8_0)
    declare_keeper(author, per_day="1 ether")
    await author.publish()
    switch = await Switch.deploy(author)
    await switch.advance()
    await author.publish()
    assert await switch.prepared() == (ETHER, ETHER)
    await author.user.run_json("release", "close", "--yes")
    assert await switch.prepared() == (0, 0)


@pytest.mark.parametrize(("per_day", "taken"), [("0.25", ETHER * 3 // 4), ("0.5", ETHER)])
async def test_publishing_shows_the_most_that_the_owner_could_take(
    author: Author, per_day: str, taken: int
) -> None:
    await install_vault(author)
    declare_keeper(author, per_day=f"{per_day} ether")
    expected = {"balance": str(ETHER), "per day": str(taken), "is capped": True}
    assert (await author.publish())["owner can take"] == expected
    assert ("could take the whole balance" in await said(author, *author.write())) == (taken == ETHER)
