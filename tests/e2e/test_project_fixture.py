"""The `project_network` fixture compiles and runs an author's own Solidity."""

from pathlib import Path

import pytest
from e2e.test_tutorial import Terminal
from support.folders import ROOT
from support.guides.pages import blocks
from support.waiting import TIMEOUT_S

from hourglass.errors import ConfigError
from hourglass.localnet.project.fixed_addresses import compile_if_changed

pytestmark = pytest.mark.processes

WORKFLOW = """
from hourglass import Context, Workflow, contract_address, stake_weighted_median

BOARD = contract_address("PriceBoard")
oracle = Workflow("my-oracle", operator_set=1, threshold="66.67%", hosts=["a.prices.example"])
oracle.every("5m")


@oracle.coordination(timeout="1m", reduce=stake_weighted_median, tolerance="1%", deliver_to=BOARD)
async def observe(ctx: Context) -> int:
    return round(100 * (await ctx.http.get("https://a.prices.example/ETH-USD")).json()["price"])
"""
SETTINGS = """
policies:
  Policy: {delay: 2d}
contracts:
  PriceBoard: {contract: PriceBoard, subscription: {max_result_age: 1h}}
dev: {sandbox: true}
"""
AUTHORS_TEST = f"""
import httpx
import pytest

from workflow import BOARD, oracle


def price_api(request):
    return httpx.Response(200, json={{"price": 12.34}})


@pytest.mark.project_network(operators=2, http=price_api, schedules=True)
async def test_board(project_network):
    chain = project_network.chain
    assert await chain.until(BOARD, "cents()(int256)") == 1234  # from the schedule's first execution
    first = await chain.call(BOARD, "updatedAt()(uint64)")
    assert await chain.call(BOARD, "born()(address)") == str(BOARD)  # written by the constructor
    await project_network.advance("2m")
    execution = await project_network.execute(oracle)
    await execution.ended(timeout_s={TIMEOUT_S})
    while (latest := await chain.call(BOARD, "updatedAt()(uint64)")) == first:
        pass
    assert latest >= first + 120
"""


@pytest.mark.timeout(10 * TIMEOUT_S)
def test_fixture_compiles_deploys_and_schedules_without_writing_addresses(tmp_path: Path) -> None:
    (tmp_path / "hourglass-workflow").symlink_to(ROOT)
    terminal = Terminal(tmp_path)
    terminal.run("hourglass new my-oracle --template blank\nmkdir my-oracle/contracts\ncd my-oracle\n")
    (source,) = blocks("docs/developers/act-on-results.md", "solidity")
    source = source.replace("    int256", "    address public born = address(this);\n    int256", 1)
    files = {"contracts/PriceBoard.sol": source, "workflow.py": WORKFLOW, "hourglass.yaml": SETTINGS}
    for name, text in (files | {"tests/test_board.py": AUTHORS_TEST}).items():
        (terminal.folder / name).write_text(text, "utf-8")
    terminal.run("hourglass solidity")
    assert "1 passed" in terminal.run("pytest tests/test_board.py")
    assert not (terminal.folder / "addresses.json").exists()


def test_stale_artifacts_are_never_used_silently(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "src").mkdir()
    (tmp_path / "src" / "Till.sol").write_text('import "hourglass/Missing.sol";', "utf-8")
    environment = Terminal(tmp_path).environment
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.warns(UserWarning, match=r"Till\.sol is newer than"):
        compile_if_changed(tmp_path)
    for name in ("PATH", "FOUNDRY_SOLC", "FOUNDRY_OFFLINE"):
        monkeypatch.setenv(name, environment[name])
    with pytest.raises(ConfigError, match=r"(?s)`forge build` failed.*`hourglass solidity`.*Till\.sol"):
        compile_if_changed(tmp_path)
