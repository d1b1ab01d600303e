"""The price-oracle template's page and the TypeScript client, in Chromium against real aggregators and chains.

To renew the manual's screenshot, run the first test with SCREENSHOT=docs/assets/trading-page.png.
"""

import asyncio
import os
import re
import subprocess
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web
from console.browser import TIMEOUT_MS, new_page
from playwright.async_api import Browser, Page, expect
from support.commands import local_network
from support.system_tools import unavailable
from support.waiting import TIMEOUT_S, eventually

from hourglass.cli.common.network import load_network
from hourglass.cli.local.declared_schedules import start_declared_schedules
from hourglass.cli.local.project import LocalProject
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.localnet.nats_server import free_port
from hourglass.operations.project.templates import write_project
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow

pytestmark = [pytest.mark.network, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(400)]
PACKAGES = Path(__file__).parents[2] / "clients" / "typescript" / "node_modules"
WALLET = """url => {
  window.wallet = { chainId: "0x1", refusals: {}, sent: 0 };
  async function request({ method, params = [] }) {
    if (method in wallet.refusals) throw Object.assign(new Error("Refused."), { code: wallet.refusals[method] });
    if (method === "eth_chainId") return wallet.chainId;
    if (method.endsWith("EthereumChain")) return void (wallet.chainId = params[0].chainId);
    if (method === "eth_requestAccounts") return [(await request({ method: "eth_accounts" })).at(-2)];
    if (method === "eth_sendTransaction") wallet.sent++;
    const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method, params });
    const response = await fetch(url, { method: "POST", body, headers: { "Content-Type": "application/json" } });
    const { result, error } = await response.json();
    if (error) throw error;
    return result;
  }
  window.ethereum = { request };
}"""
"""Injects an EIP-1193 provider that starts on another chain, and signs with an unlocked account of the local one."""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    if not PACKAGES.is_dir():
        unavailable("The TypeScript tools are not installed: run `make ready`.")
    write_project(tmp_path / "perps", "price-oracle")
    (tmp_path / "perps" / "web" / "node_modules").symlink_to(PACKAGES)
    return tmp_path / "perps"


def edit(path: Path, changes: dict[str, str]) -> None:
    text = path.read_text("utf-8")
    for old, new in changes.items():
        assert old in text
        text = text.replace(old, new)
    path.write_text(text, "utf-8")


def build(project: Path, rpc_url: str, chain_id: int, ports: tuple[int, ...]) -> None:
    urls = str([f"http://127.0.0.1:{port}" for port in ports])
    changes = {"31337": str(chain_id), "http://127.0.0.1:8545": rpc_url, '["http://127.0.0.1:9080"]': urls}
    rebuild(project, changes)
    check = "--noEmit --strict --skipLibCheck --module nodenext --target es2022 --resolveJsonModule main.ts"
    run_tool(project, PACKAGES / ".bin" / "tsc", *check.split())


def rebuild(project: Path, changes: dict[str, str]) -> None:
    """Bundle the page with other values in its settings. The types stay those that `build` checks."""
    edit(project / "web" / "config.ts", changes)
    run_tool(project, "npm", "run", "build")


def run_tool(project: Path, *command: str | Path) -> None:
    done = subprocess.run(command, cwd=project / "web", capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@asynccontextmanager
async def opened(browser: Browser, project: Path) -> AsyncIterator[Page]:
    """The built page on an origin of its own, once it shows verified prices."""
    application, errors = web.Application(), []
    application.add_routes([web.static("/", project / "web" / "public")])
    runner = web.AppRunner(application)
    await runner.setup()
    page = await new_page(browser, viewport={"width": 820, "height": 400})
    page.on("pageerror", lambda error: errors.append(str(error)))
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        await page.goto(f"http://127.0.0.1:{runner.addresses[0][1]}/index.html")
        await expect(page.locator("#status")).to_contain_text("verified here", timeout=2 * TIMEOUT_MS)
        yield page
    finally:
        await page.close()
        await runner.cleanup()
    assert not errors


async def until_later_price(page: Page, chain: DevelopmentChain) -> None:
    """Wait until the page shows a price whose tick has not begun yet."""
    await chain.mine()
    now = int((await chain.request("eth_getBlockByNumber", "latest", False))["timestamp"], 16)
    times = await page.evaluate(
        "times => times.map(time => new Date(time * 1000).toLocaleTimeString())",
        list(range(now + 2, now + 2 + int(TIMEOUT_S))),
    )

    async def is_shown() -> bool:
        status = await page.locator("#status").inner_text()
        return any(f"for {time}, and verified here" in status for time in times)

    await eventually(is_shown, "a later price")


async def trade(page: Page, button: str, outcome: str) -> None:
    await page.get_by_role("button", name=button).click()
    await expect(page.locator("#trades li").first).to_contain_text(re.compile(outcome))


async def trade_with_wallet(page: Page, rpc_url: str) -> None:
    await trade(page, "Buy 1 BTC/USD", "This browser has no wallet")
    await page.evaluate(WALLET, rpc_url)
    switch, add, rejected, unknown_chain = "wallet_switchEthereumChain", "wallet_addEthereumChain", 4001, 4902
    for refusals, outcome, sent in (
        ({"eth_requestAccounts": rejected}, "failed: User rejected", 0),
        ({switch: rejected}, "failed: Switch your wallet to Local network. User rejected", 0),
        ({switch: unknown_chain, add: rejected}, "failed: User rejected", 0),
        ({switch: unknown_chain}, "Bought 1 BTC/USD", 1),
        ({"eth_sendTransaction": rejected}, "failed: User rejected", 0),
        ({}, "Bought 1 BTC/USD", 1),
    ):
        await page.evaluate(
            "refusals => Object.assign(wallet, {refusals, chainId: '0x1', sent: 0})", refusals
        )
        await trade(page, "Buy 1 BTC/USD", outcome)
        assert await page.evaluate("wallet.sent") == sent
    await expect(page.locator("tbody td:nth-child(4)")).to_have_text(["2", "", ""])


@pytest.mark.parametrize("is_remote_ecdsa", [False, True])
async def test_page_trades_on_verified_prices(browser: Browser, project: Path, is_remote_ecdsa: bool) -> None:
    # The test of outages has the page verify several operators' BN254 signatures.
    operators = 3 if is_remote_ecdsa else 1
    port = await free_port()
    options = ["--streams-port", str(port)]
    if is_remote_ecdsa:
        options += ["--ecdsa-set", "1", "--chains", "2"]
        edit(project / "hourglass.yaml", {"\ncontracts:\n": "\ndestination_contracts:\n"})
    with ExitStack() as stack:
        starting = local_network(project, "markets.py", operators=operators, options=tuple(options))
        network = load_network((await asyncio.to_thread(stack.enter_context, starting)).network_file)
        chain = network.chains[0] if is_remote_ecdsa else network.chain
        await asyncio.to_thread(build, project, chain.rpc_url, chain.chain_id, (port,))
        async with opened(browser, project) as page:
            await trade(page, "Buy 1 BTC/USD", r"Bought 1 BTC/USD at \$9[45],\d{3}\.\d\d in block")
            await trade(page, "Sell 1 ETH/USD", r"Sold 1 ETH/USD at \$[45],\d{3}\.\d\d in block")
            await expect(page.locator("tbody td:nth-child(4)")).to_have_text(["1", "-1", ""])
            if path := os.environ.get("SCREENSHOT"):
                await expect(page.locator("tbody td:nth-child(2)")).to_contain_text(["$", "$", "$"])
                await page.screenshot(path=path)
        await asyncio.to_thread(rebuild, project, {"boolean = true": "boolean = false"})
        async with opened(browser, project) as page:
            await trade_with_wallet(page, chain.rpc_url)


async def test_page_and_event_source_recover_from_aggregator_outages(
    browser: Browser, project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(project)  # Registering proposes the definition to the current project's policy.
    spec, ports = str(project / "markets.py"), (await free_port(), await free_port())
    edit(Path(spec), {'my_price(ctx, market.replace("/", "-"), wait_s=0.6)': "asyncio.sleep(0, Decimal(7))"})
    operators = tuple(OperatorPlan(f"operator-{number}", 100, (spec,)) for number in range(3))
    plan = NetworkPlan(operators, aggregators=2, streams_ports=ports)
    async with start_local(plan, prepare=LocalProject(project, print).prepare) as network:
        # Earlier tests in this process may have imported another project's `workflow` module.
        with fresh_imports(project, network.anvil.chain_id):
            workflow = load_workflow(spec)
        await start_declared_schedules(load_network(network.network_file), workflow, "1")
        await asyncio.to_thread(build, project, network.anvil.rpc_url, network.anvil.chain_id, ports)
        url = f"http://127.0.0.1:{ports[0]}/streams/{network.deployment.admin.address}/perps-markets/events"
        async with opened(browser, project) as page:
            await page.evaluate(
                "url => { window.seen = 0; new EventSource(url).onmessage = () => seen++ }", url
            )
            await page.wait_for_function("seen > 0")
            first, second = (node.process for node in network.aggregators)
            await first.stop(at_once=True)
            await until_later_price(page, network.anvil)
            await trade(page, "Buy 1 SOL/USD", r"Bought 1 SOL/USD at \$7\.00")
            await second.stop(at_once=True)
            await expect(page.locator("#status")).to_contain_text(re.compile("stopped|No prices"))
            await expect(page.get_by_role("button", name="Buy 1 SOL/USD")).to_be_disabled()
            await page.evaluate("seen = 0")
            await first.start()
            await page.wait_for_function("seen > 0")
            await trade(page, "Sell 1 SOL/USD", r"Sold 1 SOL/USD at \$7\.00")
