"""The gas of storing an AVS's own table, from receipts: `estimate_refresh_gas` bounds it, and nobody gains by it."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import pytest
from amsterdam.reimbursement_chain import BASE_FEE, ETHER, PADDING, PRICE, creation_code
from support.chain.own_verifiers import (
    BACKEND,
    OWN_VERIFIERS,
    REPORTS,
    Verifier,
    bls_key,
    build_table,
    certify_by,
)
from support.chain.transactions import transact

from hourglass.bls.signatures import sign
from hourglass.certificate.digests import ecdsa_key_registration_digest, key_registration_digest
from hourglass.certificate.ecdsa import address_of, sign_digest
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.tables.own import encode_snapshot
from hourglass.chain.tables.refresh_gas import MAX_REFRESH_GAS, estimate_refresh_gas, max_members
from hourglass.chain.tables.refreshing import OwnVerifier
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import DeploymentScript
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, CurveType, OperatorSetId, ReferenceTimestamp

MANAGER, KEYS = "LocalAllocationManager", "LocalKeyRegistrar"
ACCEPTS_EVERYONE = creation_code(bytes.fromhex("60015f5260205ff3"))
STEP_GAS = 1_000_000
MOST_LOST = 8_000
"""The gas of a plain call that is not reimbursed. It is mostly the intrinsic gas before the fork."""

both_curves = pytest.mark.parametrize("curve", OWN_VERIFIERS, ids=lambda curve: curve.name)


@dataclass(slots=True)
class StakeChain:
    """One operator set in the mocks of EigenLayer. Its AVS is anvil's first account."""

    anvil: Anvil
    curve: CurveType
    manager: Address
    keys: Address
    strategies: list[Address]
    secrets: list[bytes] = field(default_factory=list)

    @property
    def operator_set(self) -> OperatorSetId:
        return OperatorSetId(self.anvil.accounts[0].address, 1)

    async def grow_to(self, size: int, *, has_stake: bool = True) -> None:
        while len(self.secrets) < size:
            secret = (1 + len(self.secrets)).to_bytes(32)
            self.secrets.append(secret)
            operator, (avs, number) = address_of(secret), self.operator_set
            await self.anvil.request("anvil_setBalance", str(operator), hex(1_000 * ETHER))
            script = await DeploymentScript.for_account(self.anvil, Account(operator, secret))
            allocation = self.operator_set, self.strategies, [10**18] * len(self.strategies)
            script.call(MANAGER, self.manager, STEP_GAS, "registerAsOperator", ZERO_ADDRESS, 0, "")
            if has_stake:
                script.call(MANAGER, self.manager, 2 * STEP_GAS, "modifyAllocations", operator, [allocation])
            script.call(
                KEYS, self.keys, STEP_GAS, "registerKey", operator, self.operator_set, *self._key(secret)
            )
            script.call(
                MANAGER, self.manager, STEP_GAS, "registerForOperatorSets", operator, (avs, [number], b"")
            )
            await script.run()

    async def allocate(self, magnitude: int) -> None:
        """Give every member this magnitude in each strategy."""
        for secret in self.secrets:
            operator = address_of(secret)
            script = await DeploymentScript.for_account(self.anvil, Account(operator, secret))
            allocation = self.operator_set, self.strategies, [magnitude] * len(self.strategies)
            script.call(MANAGER, self.manager, 2 * STEP_GAS, "modifyAllocations", operator, [allocation])
            await script.run()

    def _key(self, secret: bytes) -> tuple[bytes, bytes]:
        """Return a public key and its proof of possession."""
        operator = address_of(secret)
        scope = self.keys, self.anvil.chain_id, operator, self.operator_set
        if self.curve is CurveType.ECDSA:
            return operator, sign_digest(secret, ecdsa_key_registration_digest(*scope, operator))
        key = bls_key(secret).public_key(BACKEND).key_data
        return key, sign(bls_key(secret), key_registration_digest(*scope, key), BACKEND).to_bytes()

    async def deploy_verifier(self, stake_chain: int) -> Verifier:
        """Deploy and fund a verifier, which is a destination's if `stake_chain` is not this chain's ID."""
        avs = self.operator_set.avs
        origin = avs, avs, stake_chain, self.manager, self.keys, ZERO_ADDRESS
        verifier = await Verifier.deploy(self.anvil, self.curve, OWN_VERIFIERS[self.curve], origin)
        await self.anvil.request("anvil_setBalance", str(verifier.address), hex(ETHER))
        return verifier

    async def measure(self, verifier: Verifier, *call: Any, padding: bytes = b"") -> tuple[int, int]:
        """Send a call from a third party. Return the gas that it used, and the part that was not reimbursed."""
        sender, data = str(self.anvil.accounts[1].address), verifier.contract.encode_call(*call) + padding
        balance = int(await self.anvil.request("eth_getBalance", sender, "latest"), 16)
        await self.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(BASE_FEE))
        transaction = {"from": sender, "to": str(verifier.address), "data": "0x" + data.hex()}
        receipt = await transact(self.anvil.rpc, transaction | {"gas": hex(GAS_CAP), "gasPrice": hex(PRICE)})
        lost = balance - int(await self.anvil.request("eth_getBalance", sender, "latest"), 16)
        return int(receipt["gasUsed"], 16), lost // int(receipt["effectiveGasPrice"], 16)

    async def measure_first_refresh(self, padding: bytes = b"") -> tuple[int, int]:
        verifier = await self.deploy_verifier(self.anvil.chain_id)
        return await self.measure(verifier, "refresh", self.operator_set, padding=padding)

    async def measure_handover(self, padding: bytes = b"") -> tuple[int, int]:
        """Hand over from a table of four operators, of which three sign."""
        verifier, members = (
            await self.deploy_verifier(self.anvil.chain_id + 1),
            dict.fromkeys(self.secrets, 1),
        )
        domain = await verifier.domain_separator() if self.curve is CurveType.ECDSA else None
        now = await self.anvil.block_timestamp()
        first, second = (
            build_table(self.operator_set, ReferenceTimestamp(now - age), members, domain) for age in (1, 0)
        )
        await verifier.install(first)
        snapshot = encode_snapshot(second)
        message = await verifier.read("handoverHash", self.operator_set, REPORTS, now - 1, snapshot)
        certificate = certify_by(first, message, self.secrets[:3]).encode()
        return await self.measure(
            verifier, "handOver", self.operator_set, snapshot, certificate, padding=padding
        )


@asynccontextmanager
async def open_stake_chain(curve: CurveType, strategy_count: int) -> AsyncIterator[StakeChain]:
    async with Anvil.start() as anvil:
        script, avs = await DeploymentScript.for_account(anvil, anvil.accounts[0]), anvil.accounts[0].address
        manager = script.deploy(MANAGER, script.deploy("LocalPermissionController"))
        strategies = [Address(number.to_bytes(20)) for number in range(1, strategy_count + 1)]
        chain = StakeChain(anvil, curve, manager, script.deploy(KEYS, manager), strategies)
        registrar = script.create("the registrar", ACCEPTS_EVERYONE, STEP_GAS)
        script.call(MANAGER, manager, STEP_GAS, "updateAVSMetadataURI", avs, "")
        script.call(MANAGER, manager, STEP_GAS, "setAVSRegistrar", avs, registrar)
        script.call(MANAGER, manager, STEP_GAS, "createOperatorSets", avs, [(1, strategies, avs)])
        script.call(KEYS, chain.keys, STEP_GAS, "configureOperatorSet", chain.operator_set, curve)
        await script.run()
        yield chain


@pytest.mark.parametrize("strategies", [1, 2, 8, 64])
def test_the_largest_set_is_the_last_whose_estimate_fits(strategies: int) -> None:
    members = max_members(strategies)
    assert (
        estimate_refresh_gas(members, strategies)
        <= MAX_REFRESH_GAS
        < estimate_refresh_gas(members + 1, strategies)
    )


@pytest.mark.processes
@both_curves
@pytest.mark.parametrize(
    ("strategies", "size"),
    [
        (1, 5),
        *(
            pytest.param(count, max_members(count), marks=[pytest.mark.soak, pytest.mark.timeout(600)])
            for count in (1, 8)
        ),
    ],
)
async def test_the_estimate_bounds_a_first_refresh_and_each_further_member(
    on_fork: Callable[[str], None], curve: CurveType, strategies: int, size: int
) -> None:
    on_fork("amsterdam")
    used, estimated = [], []
    async with open_stake_chain(curve, strategies) as chain:
        for members in (1, size):
            await chain.grow_to(members)
            used.append((await chain.measure_first_refresh())[0])
            estimated.append(estimate_refresh_gas(members, strategies))
    assert used[0] <= estimated[0]
    assert used[1] - used[0] <= estimated[1] - estimated[0]
    # The estimate is for the more expensive curve.
    if curve is CurveType.BN254:
        assert estimated[1] - estimated[0] < 2 * (used[1] - used[0])


@pytest.mark.processes
@both_curves
@pytest.mark.parametrize("fork", ["osaka", "amsterdam"])
async def test_a_refresh_and_a_handover_lose_a_bounded_amount(
    on_fork: Callable[[str], None], fork: str, curve: CurveType
) -> None:
    on_fork(fork)
    async with open_stake_chain(curve, 1) as chain:
        await chain.grow_to(4)
        for measure in (chain.measure_first_refresh, chain.measure_handover):
            (_, plain), (_, padded) = await measure(), await measure(PADDING)
            assert 0 <= plain <= MOST_LOST
            assert padded > plain


@pytest.mark.processes
@both_curves
async def test_stake_that_arrives_after_the_estimate_does_not_make_a_refresh_run_out_of_gas(
    on_fork: Callable[[str], None], curve: CurveType
) -> None:
    on_fork("amsterdam")
    async with open_stake_chain(curve, 1) as chain:
        anvil = chain.anvil
        await chain.grow_to(10, has_stake=False)
        client = EvmChain(anvil.rpc, anvil.chain_id, ZERO_ADDRESS, load_contract("WorkflowStateMachine"))
        verifier = OwnVerifier.at(client, (await chain.deploy_verifier(anvil.chain_id)).address)
        send = client.send

        async def send_behind_a_staker(*arguments, **options):
            await chain.allocate(1)
            return await send(*arguments, **options)

        client.send = send_behind_a_staker
        call = await verifier.build_refresh_call(chain.operator_set)
        await TransactionSender(client, anvil.accounts[1]).send(call)
        assert await verifier.count_rows(chain.operator_set) == 10
