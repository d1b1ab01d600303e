"""What initiators pay and operators earn, with the command: a vault with prices, and real signatures behind shares."""

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from support.chain.consumer_contracts import set_consumer
from support.chain.fee_vaults import (
    MILLI_ETHER,
    PRICES,
    RECIPIENT,
    TERMS,
    create,
    open_vault_of_network,
    set_schedule,
)
from support.commands import Shell, local_network
from support.waiting import eventually_blocking

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.transactions.account import load_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.cli.common.network import load_network
from hourglass.devtools.bench.gas import NO_OP_CONSUMER_BYTECODE
from hourglass.workflow.identifiers import Address, PhaseIndex

pytestmark = pytest.mark.network


WORKFLOWS = Path(__file__).parent / "workflows"
SINGLE, GATES = WORKFLOWS / "single.py", WORKFLOWS / "gates.py"
FEE = "0.01 ETH"
"""Of the one phase."""
POOL_WEI = 9 * MILLI_ETHER
RECEIVER = "0x" + "99" * 20


@pytest.fixture(scope="module")
def shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    with local_network(tmp_path_factory.mktemp("network"), f"{SINGLE}:single", f"{GATES}:gates") as opened:
        asyncio.run(open_vault_of_network(opened.network_file))
        yield opened


def operator_key(shell: Shell, number: int) -> str:
    return str(shell.network_file.parent / f"operator-{number}" / "operator.key")


def operator(shell: Shell, number: int) -> str:
    return str(load_account(KeyConfig(file=Path(operator_key(shell, number)))).address)


def executed(shell: Shell, *arguments: str) -> str:
    shell.run_json("workflow", "register", f"{SINGLE}:single")
    execution: str = shell.run_json("workflow", "execute", "single", "-i", "hey", *arguments)["execution"]
    return execution


def test_the_price_is_known_before_and_paid_by_register_and_execute(shell: Shell) -> None:
    before = shell.run_json("workflow", "validate", f"{SINGLE}:single")
    fees = before["costs"]["fees"]
    assert fees == {"token": None, "register": str(PRICES.workflow_fee), "execute": str(10 * MILLI_ETHER)}
    assert before["costs"]["execute gas"] > 0, "rehearsed, paid for"

    earned = shell.run_json("fees", "show", str(RECIPIENT))["credit in ether"]
    assert shell.run_json("workflow", "register", f"{SINGLE}:single", "--again")["fee"] == "0.003 ETH"
    refused = shell.run_failing("workflow", "execute", "single", "--max-fee", "0.0099")
    assert f"The fee is {FEE}, which exceeds the limit of 0.0099" in refused
    dear = shell.run_failing("workflow", "register", f"{SINGLE}:single", "--again", "--max-fee", "0")
    assert "The fee is 0.003 ETH" in dear

    paid = shell.run("workflow", "execute", "single", "-i", "hey", "--max-fee", "0.01", "-o", "json")
    assert paid.returncode == 0, paid.stderr
    assert f"Fee: {FEE}" in paid.stderr
    assert '"COMPLETED"' in paid.stdout
    shown = shell.run_json("fees", "show", str(RECIPIENT))
    assert (shown["to register a workflow"], shown["to execute, by the phase"]) == ("0.003 ETH", FEE)
    # One registration, and a tenth of one completed phase's fee.
    assert shown["credit in ether"] == _ether(_wei(earned) + PRICES.workflow_fee + MILLI_ETHER)


def test_signer_claims_its_share_by_stake_and_withdraws_it(shell: Shell) -> None:
    execution = executed(shell)
    mine = ("--key", operator_key(shell, 1))
    (claimed,) = shell.run_json("fees", "claim", execution, "shout", *mine)
    assert (claimed["claimed"], claimed["outcome"]) == (True, "claimed")
    share = _wei(claimed["share"])
    assert POOL_WEI * 400 // 1_000 <= share <= POOL_WEI, "at least its part of all stake"
    (again,) = shell.run_json("fees", "claim", execution, *mine, code=1)
    assert again["outcome"] == "claimed before"
    assert shell.run_json("fees", "show", operator(shell, 1))["credit in ether"] == claimed["share"]

    (out,) = shell.run_json("fees", "withdraw", "--to", RECEIVER, *mine)
    assert out == {"withdrawn": claimed["share"], "to": RECEIVER}
    assert shell.run_json("fees", "show", operator(shell, 1))["credit in ether"] == "0 ETH"
    assert shell.run_json("fees", "withdraw", *mine, code=1) == []


def test_dev_with_fees_charges_the_initiator_and_pays_the_operator(tmp_path: Path) -> None:
    with local_network(tmp_path, f"{SINGLE}:single", operators=1, fees=True) as paid:
        paid.run_json("fees", "deposit", "1", "--per-day", "0.5")
        before = _wei(paid.run_json("fees", "show")["credit in ether"])
        bill = paid.run_json("fees", "bill", executed(paid))
        assert (bill["state"], _wei(bill["fees"])) == ("refunded", TERMS.phase_fee)
        assert _wei(bill["gas"]) > 0
        assert before - _wei(paid.run_json("fees", "show")["credit in ether"]) == _wei(bill["cost so far"])
        earned = paid.run_json("fees", "show", operator(paid, 1))["earnings pending"]
        assert _wei(earned) == TERMS.phase_fee * 3 // 4


def test_anyone_can_claim_for_an_operator_but_not_for_another_account(shell: Shell) -> None:
    execution = executed(shell)
    (for_another,) = shell.run_json("fees", "claim", execution, "--operator", operator(shell, 1))
    assert for_another["claimed"], "there is no quorum without the first operator"
    (stranger,) = shell.run_json("fees", "claim", execution, "--operator", RECEIVER, code=1)
    assert "the operator was not in" in stranger["outcome"]
    assert "has no phase 'x'" in shell.run_failing("fees", "claim", execution, "x")


def test_cancelled_execution_refunds_its_payer(shell: Shell) -> None:
    shell.run_json("workflow", "register", f"{GATES}:gates")
    before = _wei(shell.run_json("fees", "show")["credit in ether"])
    execution = shell.run_json("workflow", "execute", "gates", "--no-wait")["execution"]
    open_still = shell.run_json("fees", "claim", execution, "price", code=1)
    assert "not settled" in open_still[0]["outcome"]
    shell.run_json("workflow", "cancel", execution)
    after = _wei(shell.run_json("fees", "show")["credit in ether"])
    assert after - before == 2 * PRICES.phase_fee
    (out,) = shell.run_json("fees", "withdraw", "--token", "ether")
    assert _wei(out["withdrawn"]) == after


async def _deliver_results(network_file: Path) -> str:
    """Have the latest `single`'s results go to a contract, and gas be paid back; the aggregator's address."""
    config = load_network(network_file)
    assert config.key is not None
    assert config.chain.deliveries is not None
    admin = load_account(config.key)
    async with EvmChain.connect(config.chain) as chain:
        await set_schedule(
            await FeeVault.find_or_raise(chain), admin, replace(PRICES, max_gas_price_wei=10**12)
        )
        workflow = await chain.latest_workflow(admin.address, "single")
        assert workflow is not None
        deliveries, taker = (
            Address.parse(config.chain.deliveries),
            await create(chain, admin, NO_OP_CONSUMER_BYTECODE),
        )
        await set_consumer(chain, deliveries, admin, workflow.workflow_id, PhaseIndex(0), taker)
        (aggregator,) = await chain.aggregators()
        return str(aggregator)


def test_a_creator_provides_for_deliveries_and_the_aggregator_is_paid(shell: Shell) -> None:
    shell.run_json("workflow", "register", f"{SINGLE}:single")
    warned = shell.run("fees", "allow", "0.2")
    assert "refunds no gas until" in warned.stderr
    aggregator = asyncio.run(_deliver_results(shell.network_file))
    provided = shell.run_json("fees", "deposit", "0.5")
    assert (provided["deposited"], _wei(provided["credit in ether"]) >= 5 * 10**17) == ("0.5 ETH", True)
    assert shell.run_json("fees", "allow", "0.1")["left now"] == "0.1 ETH"
    before = _wei(shell.run_json("fees", "show", aggregator)["credit in ether"])

    execution = shell.run_json("workflow", "execute", "single", "-i", "hey")["execution"]
    eventually_blocking(
        lambda: "delivered to" in shell.run("status", execution).stdout, "the result is delivered"
    )
    earned = _wei(shell.run_json("fees", "show", aggregator)["credit in ether"]) - before
    shown = shell.run_json("fees", "show")
    assert earned > 0
    assert shown["deliveries may cost it a day"] == "0.1 ETH"
    assert _wei(shown["of that is left now"]) == 10**17 - earned
    assert "is not an amount" in shell.run_failing("fees", "allow", "much")


def test_payer_with_less_than_the_fees_gets_an_error_before_sending(shell: Shell) -> None:
    poor = "0x" + "4b" * 20
    report = shell.run_json("workflow", "validate", f"{SINGLE}:single", "--creator", poor, code=1)
    (text,) = [finding["text"] for finding in report["findings"] if finding["rule"] == "fees"]
    assert text.endswith("has 0 ETH, but the fees are 0.013 ETH.")


def test_another_vault_than_the_machines_own_can_be_named_and_must_be_one(shell: Shell) -> None:
    own = shell.run_json("fees", "show")["vault"]
    assert shell.run_json("fees", "show", "--vault", own)["vault"] == own
    assert "returned an invalid response to" in shell.run("fees", "show", "--vault", RECEIVER).stderr


def _wei(shown: str) -> int:
    whole, _, decimals = shown.removesuffix(" ETH").partition(".")
    return int(whole + decimals.ljust(18, "0"))


def _ether(wei: int) -> str:
    whole, rest = divmod(wei, 10**18)
    return f"{whole}.{rest:018d}".rstrip("0").rstrip(".") + " ETH"
