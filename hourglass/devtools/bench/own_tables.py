"""Sets up an AVS's own verifiers on mocks of EigenLayer's contracts, and measures the gas of a refresh."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from hourglass.avs.config import FeesConfig
from hourglass.avs.deployment import KEYS, MACHINE, MANAGER, OWN_VERIFIERS
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.planning.direct import DirectSetup, plan_direct
from hourglass.avs.values import CURVE_TYPES, Curve
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.digests import ecdsa_key_registration_digest, key_registration_digest
from hourglass.certificate.ecdsa import address_of, sign_digest
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.own_verifiers import VerifierOrigin
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.local_networks import LOCAL_AVS, NETWORK_SLOT
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.chain.tables.refreshing import OwnVerifier
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.storage_costs import AMSTERDAM, read_storage_prices
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.gas import ETHER, read_new_slots
from hourglass.extensions.costs.executions import MONTH_S
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import (
    BALANCE_WEI,
    DEPLOY_GAS,
    LOCAL_FEES,
    SETUP_GAS,
    Deployment,
    DeploymentScript,
)
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.testing.chain_under_test import SET
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, ChainId, OperatorSetId

MONTH_REFRESHES = MONTH_S // REFRESH_INTERVAL_S
"""The regular refreshes of one operator set in a month."""
SET_SIZES = 5, 25, 100
OPERATOR_SETS: dict[Curve, OperatorSetId] = {
    "bn254": OperatorSetId(LOCAL_AVS, SET),
    "ecdsa": OperatorSetId(LOCAL_AVS, SET + 1),
}
PERMITS_ALL_BYTECODE = bytes.fromhex("600a80600b6000396000f3600160005260206000f3")
"""A contract that returns true for every call. As the permission controller and the registrar, it lets the admin act
for the operators, and for `LOCAL_AVS`, which has no key. A refresh calls neither.
"""
MAGNITUDE_PER_ETHER = 10**16
"""The mocks give each operator 100 ether of shares, which a magnitude of 10**18 allocates in full."""
NEW_ACCOUNT_GAS_AFTER_FORK = 120 * AMSTERDAM.code_byte - 25_000
"""The gas that the Amsterdam fork adds to the creation of an account, which it prices as 120 bytes of state."""


class Member(NamedTuple):
    """An operator. With ECDSA keys, it signs with the key of its account."""

    account: Account
    key: SecretKey
    stake_ether: int


@dataclass(frozen=True, slots=True)
class OwnTableContracts:
    """Both verifiers of `LOCAL_AVS`, and the mocks that they read. Each curve has one operator set."""

    anvil: Anvil
    manager: Address
    registrar: Address
    verifiers: dict[Curve, Address]

    @classmethod
    async def deploy(cls, anvil: Anvil) -> "OwnTableContracts":
        """Deploy the contracts, create the operator sets, and fund the verifiers."""
        admin = anvil.accounts[0]
        script = await DeploymentScript.for_account(anvil, admin)
        permits_all = script.create("the permission controller", PERMITS_ALL_BYTECODE, DEPLOY_GAS)
        manager = script.deploy(MANAGER, permits_all)
        registrar = script.deploy(KEYS, manager)
        origin = VerifierOrigin(LOCAL_AVS, admin.address, anvil.chain_id, manager, registrar)
        verifiers = {curve: script.deploy(contract, origin) for curve, contract in OWN_VERIFIERS.items()}
        script.call(MANAGER, manager, SETUP_GAS, "updateAVSMetadataURI", LOCAL_AVS, "")
        script.call(MANAGER, manager, SETUP_GAS, "setAVSRegistrar", LOCAL_AVS, permits_all)
        for curve, operator_set in OPERATOR_SETS.items():
            new_set = operator_set.number, [STRATEGY], admin.address
            script.call(
                MANAGER,
                manager,
                SETUP_GAS,
                "createRedistributingOperatorSets",
                LOCAL_AVS,
                [new_set],
                [ZERO_ADDRESS],
            )
            script.call(KEYS, registrar, SETUP_GAS, "configureOperatorSet", operator_set, CURVE_TYPES[curve])
        await script.run()
        await asyncio.gather(*(anvil.fund(verifier, 100 * ETHER) for verifier in verifiers.values()))
        return cls(anvil, manager, registrar, verifiers)

    async def admit(self, members: Sequence[Member], curves: Sequence[Curve] = ("bn254",)) -> None:
        """Register new operators, and add them with their keys and stake to the sets of these curves."""
        script = await DeploymentScript.for_account(self.anvil, self.anvil.accounts[0])
        for member in members:
            operator = member.account.address
            await self.anvil.fund(operator, BALANCE_WEI)
            own_script = await DeploymentScript.for_account(self.anvil, member.account)
            own_script.call(MANAGER, self.manager, SETUP_GAS, "registerAsOperator", ZERO_ADDRESS, 0, "")
            await own_script.run()
            for curve in curves:
                key_and_proof = self._prove_key(member, curve)
                script.call(
                    KEYS,
                    self.registrar,
                    SETUP_GAS,
                    "registerKey",
                    operator,
                    OPERATOR_SETS[curve],
                    *key_and_proof,
                )
            sets = [OPERATOR_SETS[curve] for curve in curves]
            allocations = [(key, [STRATEGY], [member.stake_ether * MAGNITUDE_PER_ETHER]) for key in sets]
            script.call(MANAGER, self.manager, SETUP_GAS, "modifyAllocations", operator, allocations)
            registration = LOCAL_AVS, [key.number for key in sets], b""
            script.call(MANAGER, self.manager, SETUP_GAS, "registerForOperatorSets", operator, registration)
        await script.run()

    def _prove_key(self, member: Member, curve: Curve) -> tuple[bytes, bytes]:
        """Return a member's public key, and its proof of possession."""
        operator = member.account.address
        registration = self.registrar, ChainId(self.anvil.chain_id), operator, OPERATOR_SETS[curve]
        if curve == "ecdsa":
            digest = ecdsa_key_registration_digest(*registration, operator)
            return bytes(operator), sign_digest(member.account.secret, digest)
        backend = default_backend()
        key_data = member.key.public_key(backend).key_data
        proof = sign(member.key, key_registration_digest(*registration, key_data), backend)
        return key_data, proof.to_bytes()


async def deploy_with_own_tables(
    contracts: OwnTableContracts, aggregators: Sequence[Address], fees: FeesConfig
) -> Deployment:
    """Deploy a local network without a judge on these verifiers, and store the BN254 set's first table."""
    anvil = contracts.anvil
    admin = contracts.anvil.accounts[0]
    bn254 = contracts.verifiers["bn254"]
    ecdsa = contracts.verifiers["ecdsa"]
    addresses = EigenLayerAddresses(
        bn254_verifier=str(bn254), ecdsa_verifier=str(ecdsa), key_registrar=str(contracts.registrar)
    )
    setup = DirectSetup(admin.address, LOCAL_AVS, addresses, aggregators, fees=fees)
    client = EvmChain(anvil.rpc, ChainId(anvil.chain_id), ZERO_ADDRESS, load_contract(MACHINE))
    site, changes = await plan_direct(client, setup, salt=keccak(bytes(bn254)))
    script = await DeploymentScript.for_account(anvil, admin)
    for change in changes:
        script.add(change)
    script.call(OWN_VERIFIERS["bn254"], bn254, DEPLOY_GAS * 5, "refresh", OPERATOR_SETS["bn254"])
    await asyncio.gather(script.run(), *(anvil.fund(address, BALANCE_WEI) for address in aggregators))
    placed = site.addresses
    mark = "0x" + placed["state_machine"].rjust(WORD_BYTES, b"\0").hex()
    for contract in {bn254, ecdsa, contracts.manager, contracts.registrar, *placed.values()} - {
        admin.address
    }:
        await anvil.request("anvil_setStorageAt", str(contract), NETWORK_SLOT, mark)
    return Deployment(
        state_machine=placed["state_machine"],
        implementation=placed["implementation"],
        operator_table=bn254,
        ecdsa_table=ecdsa,
        judge=ZERO_ADDRESS,
        fee_vault=placed["fee_vault"],
        deliveries=placed["deliveries"],
        schedules=placed["schedules"],
        avs=LOCAL_AVS,
        admin=admin,
        releases=placed["releases"],
        guard=placed["guard"],
    )


async def measure(gas_price_wei: int, sizes: Sequence[int] = SET_SIZES) -> list[dict[str, Any]]:
    """Return a row for the regular refresh of each curve's set, at each of these ascending sizes.

    The set has one strategy, and the verifier reimburses the caller.
    """
    rows = []
    admitted = 0
    async with Anvil.start() as anvil:
        contracts = await OwnTableContracts.deploy(anvil)
        deployed = await deploy_with_own_tables(contracts, [anvil.accounts[1].address], LOCAL_FEES)
        config = ChainConfig(**deployed.settings(anvil.rpc_url, anvil.chain_id), poll_interval_s=0.05)
        async with EvmChain.connect(config) as chain:
            for size in sizes:
                members = [_make_member(number) for number in range(admitted, size)]
                await contracts.admit(members, tuple(OPERATOR_SETS))
                admitted = size
                rows += [
                    await _measure_refresh(chain, contracts, curve, size, gas_price_wei)
                    for curve in OPERATOR_SETS
                ]
    return rows


def _make_member(number: int) -> Member:
    secret = bytes(keccak(f"hourglass benchmark operator {number}".encode()))
    return Member(Account(address_of(secret), secret), SecretKey(60_000 + number), stake_ether=10)


async def _measure_refresh(
    chain: EvmChain, contracts: OwnTableContracts, curve: Curve, size: int, gas_price_wei: int
) -> dict[str, Any]:
    anvil = contracts.anvil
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
