"""Deploys a local network whose AVS keeps its own operator tables, on mocks of EigenLayer's contracts."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from hourglass.avs.config import FeesConfig
from hourglass.avs.deployment import KEYS, MACHINE, MANAGER, OWN_VERIFIERS
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.planning.direct import DirectSetup, plan_direct
from hourglass.avs.values import CURVE_TYPES, Curve
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.digests import ecdsa_key_registration_digest, key_registration_digest
from hourglass.certificate.ecdsa import sign_digest
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.own_verifiers import VerifierOrigin
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.local_networks import LOCAL_AVS, NETWORK_SLOT
from hourglass.chain.transactions.account import Account
from hourglass.common.keccak import keccak
from hourglass.localnet.deployment import BALANCE_WEI, DEPLOY_GAS, SETUP_GAS, Deployment, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, ChainId, OperatorSetId

PERMITS_ALL_BYTECODE = bytes.fromhex("600a80600b6000396000f3600160005260206000f3")
"""A contract that returns true for every call. As the permission controller and the registrar, it lets the admin act
for the operators, and for `LOCAL_AVS`, which has no key. A refresh calls neither.
"""
OPERATOR_ETHER = 100
"""The shares that the mocks give each operator, to divide among its operator sets."""
MAGNITUDE_PER_ETHER = 10**18 // OPERATOR_ETHER
PUSH_OPERATOR_SHARES = f"68{OPERATOR_ETHER * 10**18:018x}"
"""The instruction with which the allocation manager's code loads that constant."""
VERIFIER_BALANCE_WEI = 100 * 10**18
REFRESH_GAS = 10_000_000


class Member(NamedTuple):
    """An operator in one operator set. In an ECDSA set, it signs with the key of its account."""

    account: Account
    key: SecretKey
    stake_ether: int


@dataclass(frozen=True, slots=True)
class OwnTableContracts:
    """Both verifiers of `LOCAL_AVS`, and the mocks that they read."""

    chain: DevelopmentChain
    manager: Address
    registrar: Address
    verifiers: dict[Curve, Address]
    curves: Mapping[OperatorSetId, Curve]
    """The operator sets, with their curves."""

    @classmethod
    async def deploy(
        cls, chain: DevelopmentChain, curves: Mapping[OperatorSetId, Curve]
    ) -> OwnTableContracts:
        """Deploy the contracts, create the operator sets, and fund the verifiers."""
        admin = chain.accounts[0]
        script = await DeploymentScript.for_account(chain, admin)
        permits_all = script.create("the permission controller", PERMITS_ALL_BYTECODE, DEPLOY_GAS)
        manager = script.deploy(MANAGER, permits_all)
        registrar = script.deploy(KEYS, manager)
        origin = VerifierOrigin(LOCAL_AVS, admin.address, chain.chain_id, manager, registrar)
        verifiers = {curve: script.deploy(contract, origin) for curve, contract in OWN_VERIFIERS.items()}
        script.call(MANAGER, manager, SETUP_GAS, "updateAVSMetadataURI", LOCAL_AVS, "")
        script.call(MANAGER, manager, SETUP_GAS, "setAVSRegistrar", LOCAL_AVS, permits_all)
        for operator_set, curve in curves.items():
            new_set = operator_set.number, [STRATEGY], admin.address
            arguments = LOCAL_AVS, [new_set], [ZERO_ADDRESS]
            script.call(MANAGER, manager, SETUP_GAS, "createRedistributingOperatorSets", *arguments)
            script.call(KEYS, registrar, SETUP_GAS, "configureOperatorSet", operator_set, CURVE_TYPES[curve])
        await script.run()
        await asyncio.gather(*(chain.fund(verifier, VERIFIER_BALANCE_WEI) for verifier in verifiers.values()))
        return cls(chain, manager, registrar, verifiers, curves)

    async def scale_stakes(self, total_ether: int, required_wei: int) -> None:
        """Multiply every operator's shares, if a set's total would be less than twice a required stake."""
        factor = -(-2 * required_wei // (total_ether * 10**18))
        if factor <= 1:
            return
        # The mock is a released contract, and its shares are a constant. `PUSH6 1, PUSH1 bits, SHL` is as long as the
        # instruction that it replaces, so no jump moves.
        bits = (OPERATOR_ETHER * 10**18 * factor).bit_length()
        code = await self.chain.request("eth_getCode", str(self.manager), "latest")
        assert PUSH_OPERATOR_SHARES in code
        scaled = code.replace(PUSH_OPERATOR_SHARES, f"65{1:012x}60{bits:02x}1b")
        await self.chain.request("anvil_setCode", str(self.manager), scaled)

    async def admit(self, members: Mapping[OperatorSetId, Sequence[Member]]) -> None:
        """Register new operators, and add them with their keys and stake to their operator sets."""
        for account in dict.fromkeys(member.account for listed in members.values() for member in listed):
            await self.chain.fund(account.address, BALANCE_WEI)
            own_script = await DeploymentScript.for_account(self.chain, account)
            own_script.call(MANAGER, self.manager, SETUP_GAS, "registerAsOperator", ZERO_ADDRESS, 0, "")
            await own_script.run()
        script = await DeploymentScript.for_account(self.chain, self.chain.accounts[0])
        for operator_set, listed in members.items():
            for member in listed:
                self._add_to_set(script, member, operator_set)
        await script.run()

    def _add_to_set(self, script: DeploymentScript, member: Member, operator_set: OperatorSetId) -> None:
        operator = member.account.address
        key, proof = self._prove_key(member, operator_set)
        script.call(KEYS, self.registrar, SETUP_GAS, "registerKey", operator, operator_set, key, proof)
        allocation = operator_set, [STRATEGY], [member.stake_ether * MAGNITUDE_PER_ETHER]
        script.call(MANAGER, self.manager, SETUP_GAS, "modifyAllocations", operator, [allocation])
        registration = LOCAL_AVS, [operator_set.number], b""
        script.call(MANAGER, self.manager, SETUP_GAS, "registerForOperatorSets", operator, registration)

    def _prove_key(self, member: Member, operator_set: OperatorSetId) -> tuple[bytes, bytes]:
        """Return a member's public key, and its proof of possession."""
        operator = member.account.address
        registration = self.registrar, ChainId(self.chain.chain_id), operator, operator_set
        if self.curves[operator_set] == "ecdsa":
            digest = ecdsa_key_registration_digest(*registration, operator)
            return bytes(operator), sign_digest(member.account.secret, digest)
        backend = default_backend()
        key_data = member.key.public_key(backend).key_data
        proof = sign(member.key, key_registration_digest(*registration, key_data), backend)
        return key_data, proof.to_bytes()


async def deploy_with_own_tables(
    contracts: OwnTableContracts,
    aggregators: Sequence[Address],
    fees: FeesConfig,
    creators: Sequence[Address] = (),
) -> Deployment:
    """Deploy a local network without a judge on these verifiers, and store the first table of each BN254 set.

    `creators` may register workflows, as the admin may.
    """
    chain = contracts.chain
    admin = chain.accounts[0]
    bn254 = contracts.verifiers["bn254"]
    ecdsa = contracts.verifiers["ecdsa"]
    addresses = EigenLayerAddresses(
        bn254_verifier=str(bn254), ecdsa_verifier=str(ecdsa), key_registrar=str(contracts.registrar)
    )
    setup = DirectSetup(admin.address, LOCAL_AVS, addresses, aggregators, fees=fees)
    client = EvmChain(chain.rpc, ChainId(chain.chain_id), ZERO_ADDRESS, load_contract(MACHINE))
    site, changes = await plan_direct(client, setup, salt=keccak(bytes(bn254)))
    placed = site.addresses
    script = await DeploymentScript.for_account(chain, admin)
    for change in changes:
        script.add(change)
    for creator in creators:
        script.call(MACHINE, placed["state_machine"], SETUP_GAS, "authorizeWorkflowCreator", creator, True)
    for operator_set, curve in contracts.curves.items():
        if curve == "bn254":
            script.call(OWN_VERIFIERS[curve], bn254, REFRESH_GAS, "refresh", operator_set)
    await asyncio.gather(script.run(), *(chain.fund(address, BALANCE_WEI) for address in aggregators))
    mark = "0x" + placed["state_machine"].rjust(WORD_BYTES, b"\0").hex()
    # The admin acts as the timelock, and is no contract.
    own = {bn254, ecdsa, contracts.manager, contracts.registrar, *placed.values()} - {admin.address}
    for contract in own:
        await chain.request("anvil_setStorageAt", str(contract), NETWORK_SLOT, mark)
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
