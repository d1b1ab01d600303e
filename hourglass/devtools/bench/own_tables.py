"""Measures the gas of a refresh and a handover in an AVS's own verifiers."""

from collections.abc import Sequence
from typing import Any

from hourglass.avs.values import Curve
from hourglass.bls.signatures import SecretKey
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.local_networks import LOCAL_AVS
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.chain.tables.refreshing import OwnVerifier
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.storage_costs import AMSTERDAM, read_storage_prices
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.gas import ETHER, read_new_slots
from hourglass.devtools.bench.handovers import measure_handover
from hourglass.extensions.costs.executions import MONTH_S
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import (
    LOCAL_FEES,
)
from hourglass.localnet.own_tables import Member, OwnTableContracts, deploy_with_own_tables
from hourglass.testing.chain_under_test import SET
from hourglass.workflow.identifiers import OperatorSetId, ReferenceTimestamp

MONTH_REFRESHES = MONTH_S // REFRESH_INTERVAL_S
"""The regular refreshes of one operator set in a month."""
SET_SIZES = 5, 25, 100
OPERATOR_SETS: dict[Curve, OperatorSetId] = {
    "bn254": OperatorSetId(LOCAL_AVS, SET),
    "ecdsa": OperatorSetId(LOCAL_AVS, SET + 1),
}
CURVES = {operator_set: curve for curve, operator_set in OPERATOR_SETS.items()}
NEW_ACCOUNT_GAS_AFTER_FORK = 120 * AMSTERDAM.code_byte - 25_000
"""The gas that the Amsterdam fork adds to the creation of an account, which it prices as 120 bytes of state."""


async def measure(gas_price_wei: int, sizes: Sequence[int] = SET_SIZES) -> list[dict[str, Any]]:
    """Return rows for the regular refresh and the handover of each curve's set, at each of these ascending sizes.

    The set has one strategy, and the verifier reimburses the caller.
    """
    rows = []
    admitted = 0
    async with Anvil.start() as anvil:
        contracts = await OwnTableContracts.deploy(anvil, CURVES)
        deployed = await deploy_with_own_tables(contracts, [anvil.accounts[1].address], LOCAL_FEES)
        config = ChainConfig(**deployed.settings(anvil.rpc_url, anvil.chain_id), poll_interval_s=0.05)
        async with EvmChain.connect(config) as chain:
            for size in sizes:
                members = [_make_member(number) for number in range(admitted, size)]
                await contracts.admit(dict.fromkeys(CURVES, members))
                admitted = size
                for curve in OPERATOR_SETS:
                    rows.append(await _measure_refresh(chain, contracts, curve, size, gas_price_wei))
                    rows.append(await _measure_handover(chain, contracts, curve, size))
    return rows


def _make_member(number: int) -> Member:
    secret = bytes(keccak(f"hourglass benchmark operator {number}".encode()))
    return Member(Account(address_of(secret), secret), SecretKey(60_000 + number), stake_ether=10)


async def _measure_refresh(
    chain: EvmChain, contracts: OwnTableContracts, curve: Curve, size: int, gas_price_wei: int
) -> dict[str, Any]:
    anvil = contracts.chain
    operator_set = OPERATOR_SETS[curve]
    verifier = OwnVerifier.at(chain, contracts.verifiers[curve])
    sender = TransactionSender(chain, anvil.accounts[1])
    for wait_s in (1, REFRESH_INTERVAL_S):  # The first refresh adds the new members.
        await anvil.mine_at(await anvil.block_timestamp() + wait_s)
        receipt = await sender.send(await verifier.build_refresh_call(operator_set))
    snapshot, _, _ = await verifier.read(
        "snapshotOf", operator_set, await verifier.latest_timestamp(operator_set)
    )
    prices = await read_storage_prices(anvil.rpc)
    slots = await read_new_slots(chain, receipt)
    after_fork = receipt.gas_used
    if not prices.is_metered_separately:
        code_bytes = len(snapshot) + 1  # The verifier stores a STOP instruction before the snapshot.
        after_fork += NEW_ACCOUNT_GAS_AFTER_FORK + slots * (AMSTERDAM.slot - prices.slot)
        after_fork += code_bytes * (AMSTERDAM.code_byte - prices.code_byte)
    return {
        "transaction": f"refresh, {size} operators, {curve}",
        "gas": receipt.gas_used,
        "new slots": slots,
        "paid back": "",
        "after the fork": after_fork,
        "ether a month": round(MONTH_REFRESHES * receipt.gas_used * gas_price_wei / ETHER, 5),
    }


async def _measure_handover(
    chain: EvmChain, contracts: OwnTableContracts, curve: Curve, size: int
) -> dict[str, Any]:
    """A rollup has its own gas price and forks, so the row has only today's gas."""
    operator_set = OPERATOR_SETS[curve]
    address = contracts.verifiers[curve]
    latest = await OwnVerifier.at(chain, address).latest_timestamp(operator_set)
    table = await chain.operator_table(operator_set, ReferenceTimestamp(latest))
    code = await contracts.chain.request("eth_getCode", str(address), "latest")
    receipt = await measure_handover(code, address, table, [_make_member(number) for number in range(size)])
    return {
        "transaction": f"handover, {size} operators, {curve}",
        "gas": receipt.gas_used,
        **dict.fromkeys(("new slots", "paid back", "after the fork", "ether a month"), ""),
    }
