"""From the Amsterdam fork on, storage costs several times as much, and a transaction may use more gas for it."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any

import pytest
from e2e import test_devkit
from support import commands
from support.chain.backends import operator_registrations
from support.guides.guard_figures import FALSE_ALARM, FLOOD, PAUSE, read_figure

from hourglass.chain.calls import ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.transactions.measured_gas import NON_SIGNER, STORE_HASHES, execution_gas, submission_gas
from hourglass.chain.transactions.storage_costs import StoragePrices, read_storage_prices
from hourglass.devtools.bench import gas as bench_gas
from hourglass.devtools.bench import guard_gas
from hourglass.devtools.bench.monthly_gas import measure_action_blocks
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.measured_gas import DELIVER, SET_CONSUMER
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import deploy_local
from hourglass.operations.review.network_checks import PlannedRegistration
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY, build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.review.definition_warnings import Severity

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

WIDE = WorkflowDefinition(
    "wide",
    (
        build_phase_definition("root"),
        *(build_phase_definition(f"phase {number}", 0) for number in range(1, 64)),
    ),
)

Open = Callable[[int], AbstractAsyncContextManager[Any]]


@pytest.mark.parametrize(("fork", "is_dear"), [("osaka", False), ("amsterdam", True)])
async def test_contracts_deploy_on_both_forks(
    on_fork: Callable[[str], None], fork: str, is_dear: bool
) -> None:
    on_fork(fork)
    async with Anvil.start() as anvil:
        prices = await read_storage_prices(anvil.rpc)
        deployed = await deploy_local(anvil, operator_registrations(), [THIRD_PARTY.address], with_fees=True)
        assert await anvil.request("eth_getCode", str(deployed.state_machine), "latest") != "0x"
    assert (prices.slot, prices.code_byte) == ((110_020, 1_530) if is_dear else (22_100, 200))


@pytest.mark.parametrize("fork", ["osaka", "amsterdam"])
@pytest.mark.soak
async def test_figures_for_gas_follow_the_fork(on_fork: Callable[[str], None], fork: str) -> None:
    on_fork(fork)
    rows = {row["transaction"]: row for row in await bench_gas.measure(None)}
    measured = {name: row["gas"] for name, row in rows.items()}
    prices = StoragePrices(measured["a new storage slot"], code_byte=0)
    submission = submission_gas(prices, starts=1, settles=False)
    for transaction, expected in (
        ("executeWorkflow", execution_gas(prices, roots=1)),
        ("submitPhaseResult, a hash", submission),
        ("submitPhaseResult, a hash, 1 operator missing", submission + NON_SIGNER.gas_at_prices(prices)),
        ("submitPhaseResult, a hash, with fees", submission_gas(prices, starts=1, settles=True)),
        ("deliver, to a bare consumer", DELIVER.gas_at_prices(prices)),
        ("setConsumer", SET_CONSUMER.gas_at_prices(prices)),
        ("storeHashesOnly", STORE_HASHES.gas_at_prices(prices)),
    ):
        assert expected == pytest.approx(measured[transaction], rel=0.1), transaction
    paid = rows["deliver, to a bare consumer, paid for"]["paid back"]
    assert 90 < int(paid.removesuffix(" %")) <= 100, "whoever delivers is paid what it spent, on either fork"


@pytest.mark.parametrize("fork", ["osaka", "amsterdam"])
@pytest.mark.soak
async def test_the_manual_has_the_depeg_guards_measured_figures(
    on_fork: Callable[[str], None], fork: str
) -> None:
    on_fork(fork)
    is_after_fork = fork == "amsterdam"
    documented = [read_figure(label, is_after_fork) for label in (FALSE_ALARM, PAUSE)]
    assert [row["gas"] for row in await guard_gas.measure()] == pytest.approx(documented, rel=0.05)
    (flood,) = await guard_gas.measure_flood()
    # The gas of each result varies, which can move the last event across the limit.
    assert flood["false alarms in a day"] == pytest.approx(read_figure(FLOOD, is_after_fork), abs=1)


@pytest.mark.soak
def test_the_demo_runs_to_its_end(on_fork: Callable[[str], None], tmp_path: Path) -> None:
    on_fork("amsterdam")
    finished = commands.run("demo", cwd=tmp_path)
    assert finished.returncode == 0, finished.stdout + finished.stderr
    assert "Contracts now read from the feed" in finished.stdout


@pytest.mark.soak
async def test_a_devkit_project_is_deployed_and_run(on_fork: Callable[[str], None], tmp_path: Path) -> None:
    on_fork("amsterdam")
    async with Anvil.start(block_time=1) as anvil:
        await test_devkit.test_a_project_is_deployed_run_and_called_by_its_scripts(anvil, tmp_path)


@pytest.mark.parametrize(("size", "absent"), [(32, 35), (32, 41), (4_096, 4)])
async def test_certificate_is_mined_with_many_non_signers(
    on_fork: Callable[[str], None], network: Open, size: int, absent: int
) -> None:
    on_fork("amsterdam")
    async with network(absent) as opened:
        receipt = await opened.send(await opened.submission(b"\x07" * size, absent))
    assert receipt.succeeded


@pytest.mark.soak
async def test_a_long_payload_and_a_large_workflow_are_mined(
    on_fork: Callable[[str], None], network: Open
) -> None:
    on_fork("amsterdam")
    async with network(0) as opened:
        paid = await opened.send(ExecuteWorkflow(await opened.registered(), b"\x05" * 8_192))
        assert paid.gas_used > GAS_CAP
        answers = await PlannedRegistration(opened.chain, WIDE, (), opened.sender.account.address).review()
        assert not [finding for finding in answers.findings if finding.severity is Severity.ERROR]
        assert (await opened.send(RegisterWorkflow(WIDE))).succeeded


@pytest.mark.soak
async def test_before_the_fork_a_valid_certificate_that_takes_too_much_gas_is_called_that(
    on_fork: Callable[[str], None], network: Open
) -> None:
    """The verifier says that the certificate is invalid."""
    on_fork("osaka")
    async with network(170) as opened:
        call = await opened.submission(b"result", absent=170)
        with pytest.raises(RevertedError) as refused:
            await opened.send(call)
        assert refused.value.reason is Reason.TOO_MUCH_GAS
        assert (await opened.send(await opened.submission(b"result", absent=100))).succeeded


async def test_the_gas_benchmark_says_that_it_omits_the_real_nodes(
    on_fork: Callable[[str], None], capsys: pytest.CaptureFixture[str]
) -> None:
    on_fork("amsterdam")
    assert await measure_action_blocks() == [{}]
    assert "anvil_impersonateAccount" in capsys.readouterr().err
