"""Deploys the contracts on a local chain, registers operators, and publishes their stake tables."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from hourglass.avs.config import DEFAULT_FEES, FeesConfig
from hourglass.avs.deployment import MACHINE
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.planning.changes import Change
from hourglass.avs.planning.direct import DirectSetup, plan_direct
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.digests import key_registration_digest
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.local_networks import LOCAL_AVS as LOCAL_AVS
from hourglass.chain.local_networks import NETWORK_SLOT
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.encoding import compute_create_address, signed_transaction
from hourglass.chain.transactions.plan import TransactionPlan, UnsignedTx
from hourglass.chain.transactions.storage_costs import StoragePrices, read_storage_prices
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, ChainId, OperatorSetId

BALANCE_WEI = 1_000 * 10**18
"""The initial balance of aggregators and operators, far more than any test needs."""
TABLE = "OperatorTable"
ECDSA_TABLE = "EcdsaOperatorTable"
DEPLOY_GAS = 2_000_000
"""The gas limit for deploying a contract, without the cost of storing its code. The value assumes Ethereum's standard
storage prices.
"""
SETUP_GAS = 2_000_000
PUBLISH_GAS_PER_OPERATOR = 200_000
FEE_WEI = 20 * 10**9
"""The maximum fee per gas for deployment transactions. It leaves room for the base fee to rise from its initial 1 gwei
during deployment.
"""
RECEIPT_TIMEOUT_S = 120.0
RECEIPT_POLL_S = 0.003
RESEND_INTERVAL_S = 1.0
FREE = FeesConfig(max_gas_price=0, gas_rate=0)
"""The schedule of a new fee vault."""
LOCAL_FEES = FeesConfig.model_validate(DEFAULT_FEES | {"stream_window_s": 60})
"""The fees of `hourglass dev --fees`: those of a new AVS, with refunds after a minute instead of an hour."""


OperatorSetRef = int | OperatorSetId
"""An operator set ID, or just the number of an operator set of `LOCAL_AVS`."""


@dataclass(frozen=True, slots=True)
class OperatorRegistration:
    """An operator to register, with its BLS key and stake weight in each operator set.

    A BLS key can be registered only once, so the operator needs a different key for each set. If there is only one set,
    a single key can be passed instead of a mapping.
    """

    address: Address
    keys: SecretKey | Mapping[OperatorSetRef, SecretKey]
    weights: Mapping[OperatorSetRef, tuple[int, ...]]
    ecdsa_keys: Mapping[OperatorSetRef, Address] = field(default_factory=dict)
    """The operator's ECDSA signing addresses, by operator set."""

    def key(self, operator_set_ref: OperatorSetRef) -> SecretKey:
        """The operator's key in this set."""
        return self.keys if isinstance(self.keys, SecretKey) else self.keys[operator_set_ref]


@dataclass(frozen=True, slots=True)
class Deployment:
    """The deployed contracts, and their admin."""

    state_machine: Address
    """The address of the state machine's proxy, which all clients call."""
    implementation: Address
    operator_table: Address
    ecdsa_table: Address
    """The table of operator sets that sign with ECDSA."""
    judge: Address
    """The `EquivocationJudge` contract, which verifies slashing evidence and removes slashed stake from the operator
    table.
    """
    fee_vault: Address | None
    deliveries: Address
    """The `Deliveries` contract, which calls consumer contracts with certified results."""
    schedules: Address
    avs: Address
    admin: Account
    releases: Address
    """The `Releases` contract, in which creators announce their bundles."""
    guard: Address | None = None
    """The `Guard` of the `Deliveries` contract. The admin is its owner and its guardian."""

    def settings(self, rpc_url: str, chain_id: int) -> dict[str, Any]:
        """Return the `chain` settings for connecting to this deployment through the given RPC endpoint."""
        return {
            "rpc_url": rpc_url,
            "chain_id": chain_id,
            "state_machine": str(self.state_machine),
            "deliveries": str(self.deliveries),
            "schedules": str(self.schedules),
            "releases": str(self.releases),
        } | ({"guard": str(self.guard)} if self.guard else {})

    def operator_set_id(self, operator_set_ref: OperatorSetRef) -> OperatorSetId:
        """Resolve an operator set number to a full `OperatorSetId`."""
        return local_operator_set_id(operator_set_ref, self.avs)


async def deploy_local(
    chain: DevelopmentChain,
    registrations: Sequence[OperatorRegistration],
    aggregators: Sequence[Address],
    max_staleness_s: int = 0,
    with_fees: bool | FeesConfig = False,
) -> Deployment:
    """Deploy the contracts, register operators, publish one table per operator set, and fund all accounts.

    The chain's first account becomes the admin, with every role, and the guardian. It also owns the operator table.
    `with_fees` deploys a fee vault with the given schedule, or, if it is True, one that charges nothing yet. Raises
    ChainError(TRANSACTION_REVERTED), naming the failed step.
    """
    admin = chain.accounts[0]
    script = await DeploymentScript.for_account(chain, admin)

    table = script.deploy("OperatorTable", str(admin.address))
    ecdsa_table = script.deploy("EcdsaOperatorTable", str(admin.address))
    registrar = script.deploy("KeyRegistrar", str(table), str(ecdsa_table))
    setup = DirectSetup(
        admin.address,
        LOCAL_AVS,
        EigenLayerAddresses(
            bn254_verifier=str(table), ecdsa_verifier=str(ecdsa_table), key_registrar=str(registrar)
        ),
        aggregators,
        # No transporter refreshes the operator tables on a local network.
        max_table_age_s=0,
        fees=FREE if with_fees is True else with_fees or None,
    )
    client = EvmChain(chain.rpc, ChainId(chain.chain_id), ZERO_ADDRESS, load_contract(MACHINE))
    # The table's address is new each time, so several deployments can share a chain.
    site, changes = await plan_direct(client, setup, salt=keccak(bytes(table)))
    for change in changes:
        script.add(change)
    addresses = site.addresses
    judge = script.deploy("EquivocationJudge", str(addresses["state_machine"]), str(registrar), str(table))
    script.call(TABLE, table, SETUP_GAS, "setJudge", str(judge))
    _publish_tables(script, table, registrations, max_staleness_s)
    _publish_ecdsa_tables(script, ecdsa_table, registrations, max_staleness_s)

    funded = {*aggregators, *(registration.address for registration in registrations)}
    await asyncio.gather(script.run(), *(chain.fund(address, BALANCE_WEI) for address in funded))
    mark = "0x" + addresses["state_machine"].rjust(WORD_BYTES, b"\0").hex()
    # The admin acts as the timelock, and is no contract.
    own = {table, ecdsa_table, registrar, judge, *addresses.values()} - {admin.address}
    await asyncio.gather(
        *(chain.request("anvil_setStorageAt", str(address), NETWORK_SLOT, mark) for address in own)
    )
    return Deployment(
        addresses["state_machine"],
        addresses["implementation"],
        table,
        ecdsa_table,
        judge,
        addresses.get("fee_vault"),
        addresses["deliveries"],
        addresses["schedules"],
        LOCAL_AVS,
        admin,
        addresses["releases"],
        addresses["guard"],
    )


def _publish_tables(
    script: DeploymentScript,
    table: Address,
    registrations: Sequence[OperatorRegistration],
    max_staleness_s: int,
) -> None:
    members = [
        (registration, reference)
        for registration in registrations
        for reference in registration.weights
        if reference not in registration.ecdsa_keys
    ]
    sets = sorted({local_operator_set_id(reference) for _, reference in members})
    for operator_set in sets:
        script.call(TABLE, table, SETUP_GAS, "configureOperatorSet", operator_set, max_staleness_s)
    for registration, reference in members:
        key = registration.key(reference)
        weights = registration.weights[reference]
        _register_operator(
            script, table, registration.address, key, local_operator_set_id(reference), weights
        )
    for operator_set in sets:
        gas = SETUP_GAS + PUBLISH_GAS_PER_OPERATOR * len(registrations)
        script.call(TABLE, table, gas, "publishTable", operator_set)


def _publish_ecdsa_tables(
    script: DeploymentScript,
    table: Address,
    registrations: Sequence[OperatorRegistration],
    max_staleness_s: int,
) -> None:
    rows: dict[OperatorSetId, list[tuple[str, str, list[int]]]] = {}
    for registration in registrations:
        for operator_set_ref, key in registration.ecdsa_keys.items():
            row = (str(registration.address), str(key), list(registration.weights[operator_set_ref]))
            rows.setdefault(local_operator_set_id(operator_set_ref), []).append(row)
    for operator_set, members in sorted(rows.items()):
        script.call(ECDSA_TABLE, table, SETUP_GAS, "configureOperatorSet", operator_set, max_staleness_s)
        gas = SETUP_GAS + PUBLISH_GAS_PER_OPERATOR * len(members)
        script.call(ECDSA_TABLE, table, gas, "publishTable", operator_set, members)


def local_operator_set_id(reference: OperatorSetRef, avs: Address = LOCAL_AVS) -> OperatorSetId:
    """Resolve an operator set number to a full `OperatorSetId`, by default of `LOCAL_AVS`."""
    return reference if isinstance(reference, OperatorSetId) else OperatorSetId(avs, reference)


def _register_operator(
    script: DeploymentScript,
    table: Address,
    operator: Address,
    key: SecretKey,
    operator_set: OperatorSetId,
    weights: tuple[int, ...],
) -> None:
    backend = default_backend()
    key_data = key.public_key(backend).key_data
    chain_id = ChainId(script.chain.chain_id)
    digest = key_registration_digest(table, chain_id, operator, operator_set, key_data)
    proof = sign(key, digest, backend).to_bytes()
    script.call(
        TABLE,
        table,
        SETUP_GAS,
        "registerOperator",
        operator_set,
        str(operator),
        key_data,
        proof,
        list(weights),
    )


async def republish_operator_table(
    chain: DevelopmentChain,
    deployment: Deployment,
    operator_set: OperatorSetId,
    weights: Mapping[Address, tuple[int, ...]],
    max_staleness_s: int = 0,
) -> None:
    """Publish a new operator table with the given weights and staleness limit.

    Advances the chain by one second first, since an operator set can have only one table per timestamp. Raises
    ChainError(TRANSACTION_REVERTED), naming the failed step.
    """
    await chain.increase_time(1)
    script = await DeploymentScript.for_account(chain, deployment.admin)
    table = deployment.operator_table
    script.call(TABLE, table, SETUP_GAS, "configureOperatorSet", operator_set, max_staleness_s)
    for operator, row in weights.items():
        script.call(TABLE, table, SETUP_GAS, "setWeights", operator_set, str(operator), list(row))
    client = EvmChain(chain.rpc, ChainId(chain.chain_id), ZERO_ADDRESS, load_contract(MACHINE))
    (members,) = await client.view(load_contract(TABLE), table, "getOperators", operator_set)
    gas = SETUP_GAS + PUBLISH_GAS_PER_OPERATOR * len(members)
    script.call(TABLE, table, gas, "publishTable", operator_set)
    await script.run()


@dataclass(slots=True)
class DeploymentScript:
    """A sequence of transactions that the admin signs in advance and sends together. The address of each new contract
    is predicted from the nonce.
    """

    chain: DevelopmentChain
    admin: Account
    nonce: int
    prices: StoragePrices
    max_gas_limit: int = 0
    steps: list[tuple[str, str]] = field(default_factory=list)
    """Each step's name and raw transaction."""

    def deploy(self, contract: str, *arguments: object) -> Address:
        """Queue the deployment of a named contract, and return its future address."""
        return self.create(
            f"deploying {contract}", load_contract(contract).encode_creation_code(*arguments), DEPLOY_GAS
        )

    def create(self, name: str, code: bytes, gas: int) -> Address:
        """Queue a contract creation with the given init code, and return the contract's future address."""
        address = compute_create_address(self.admin.address, self.nonce)
        self._queue_transaction(name, code, self.prices.adjust_gas_limit(gas, len(code)), None)
        return address

    def call(self, contract: str, to: Address, gas: int, function: str, *arguments: object) -> None:
        """Queue a contract call. `gas` assumes standard storage prices and is adjusted for the chain."""
        data = load_contract(contract).encode_call(function, *arguments)
        self._queue_transaction(function, data, self.prices.adjust_gas_limit(gas), to)

    def add(self, change: Change) -> None:
        """Queue the call of a deployment step."""
        data = change.call.data
        gas = self.prices.adjust_gas_limit(SETUP_GAS, len(data) if change.creates else 0)
        self._queue_transaction(change.description, data, gas, change.call.to)

    def _queue_transaction(self, name: str, data: bytes, gas: int, to: Address | None) -> None:
        plan = TransactionPlan(self.nonce, gas, FEE_WEI, 0)
        transaction = UnsignedTx(ChainId(self.chain.chain_id), to, data, 0, plan)
        raw = signed_transaction(transaction, self.admin.secret)
        self.steps.append((name, f"0x{raw.hex()}"))
        self.nonce += 1
        self.max_gas_limit = max(self.max_gas_limit, gas)

    @classmethod
    async def for_account(cls, chain: DevelopmentChain, admin: Account) -> DeploymentScript:
        """Create an empty script that starts at the account's next nonce."""
        nonce = await chain.request("eth_getTransactionCount", str(admin.address), "latest")
        return cls(chain, admin, int(nonce, 16), await read_storage_prices(chain.rpc))

    async def run(self) -> None:
        """Send all transactions, and check that each succeeds."""
        if self.prices.is_metered_separately:
            await self._raise_block_gas_limit()
        # anvil occasionally loses a transaction that arrives while another is being mined, so send them one by one
        # under automine. With interval mining, send them together, or each would wait for its own block.
        if await self.chain.request("anvil_getAutomine"):
            for step in self.steps:
                await self._send_and_confirm([step])
        else:
            await self._send_and_confirm(self.steps)

    async def _raise_block_gas_limit(self) -> None:
        """Raise anvil's block gas limit if a deployment needs more gas. This can happen with large contracts on chains
        where storing code is expensive.
        """
        head = await self.chain.request("eth_getBlockByNumber", "latest", False)
        if int(head["gasLimit"], 16) < self.max_gas_limit:
            await self.chain.request("evm_setBlockGasLimit", hex(2 * self.max_gas_limit))

    async def _send_and_confirm(self, steps: Sequence[tuple[str, str]]) -> None:
        sent = [(name, raw, await self.chain.request("eth_sendRawTransaction", raw)) for name, raw in steps]
        deadline = asyncio.get_running_loop().time() + RECEIPT_TIMEOUT_S
        for name, raw, tx_hash in sent:
            try:
                async with asyncio.timeout_at(deadline):
                    receipt = await self._wait_for_receipt(raw, tx_hash)
            except TimeoutError:
                raise ChainError(
                    Reason.TRANSACTION_FAILED,
                    f"{name} ({tx_hash}) was not mined within {RECEIPT_TIMEOUT_S:g} s. "
                    "Check that the local chain mines blocks.",
                ) from None
            if receipt["status"] != "0x1":
                raise ChainError(Reason.TRANSACTION_REVERTED, f"{name} ({tx_hash}) failed.")

    async def _wait_for_receipt(self, raw: str, tx_hash: str) -> dict[str, str]:
        clock = asyncio.get_running_loop().time
        send_again_at = clock() + RESEND_INTERVAL_S
        while True:
            receipt: dict[str, str] | None = await self.chain.request("eth_getTransactionReceipt", tx_hash)
            if receipt is not None:
                return receipt
            if clock() >= send_again_at:
                # Resend in case anvil lost the transaction. anvil rejects a duplicate that is still in its mempool.
                with suppress(ChainError):
                    await self.chain.request("eth_sendRawTransaction", raw)
                send_again_at = clock() + RESEND_INTERVAL_S
            await asyncio.sleep(RECEIPT_POLL_S)
