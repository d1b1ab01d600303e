"""Reads an operator's BLS key from EigenLayer's core contracts, and builds the calls that rotate it.

EigenLayer does not replace a key while its operator is slashable in the operator set, and never accepts a key twice.
Rotation therefore has four steps: leave the set, wait for the deallocation delay, replace the key and rejoin, and wait
for the next operator table.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from typing import Any

from hourglass.bls.curve import G1Point
from hourglass.certificate.key_registration import KeyRegistration
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, EigenLayerConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.chain.endpoints.opening import chain_id_of, open_endpoints
from hourglass.chain.port import Block
from hourglass.chain.reading.scan_cache import ScanCache
from hourglass.chain.tables.core_chain import open_core_endpoint
from hourglass.chain.tables.eigenlayer import CORE_CONTRACTS
from hourglass.common.keccak import keccak
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BlockNumber, OperatorSetId

CORE = load_contract("LocalCore")
"""This mock's ABI has the functions of EigenLayer's AllocationManager, DelegationManager and StrategyManager."""
REGISTRAR = load_contract("WorkflowAVSRegistrar")
BN254 = 2
"""The value of EigenLayer's `CurveType` for BN254."""
REMOVAL_EVENT = "OperatorRemovedFromOperatorSet"


class KeyChangeStep(Enum):
    """The next step in a key rotation."""

    LEAVE = auto()
    """Leave the operator set."""
    WAIT = auto()
    """Wait until the operator is no longer slashable in the operator set."""
    EXCHANGE = auto()
    """Register the new key in place of the former one, and join the set again."""
    JOINED = auto()
    """The rotation is complete on EigenLayer. The next operator table will contain the new key."""


@dataclass(frozen=True, slots=True)
class OperatorKeyState:
    """A snapshot of an operator's key and membership in an operator set."""

    key: G1Point | None
    """The registered key, or None if the operator has registered none for this set."""
    is_member: bool
    is_slashable: bool

    def next_step(self, new: G1Point) -> KeyChangeStep:
        """Return the next step for rotating to the key `new`."""
        if self.is_member and self.key is not None:
            return KeyChangeStep.JOINED if self.key == new else KeyChangeStep.LEAVE
        if self.is_member:
            return KeyChangeStep.EXCHANGE
        return KeyChangeStep.WAIT if self.is_slashable else KeyChangeStep.EXCHANGE


@dataclass(frozen=True, slots=True)
class OperatorKeys:
    """Reads and rotates one operator's key in one operator set."""

    chain: EvmChain
    """A client for the chain with EigenLayer's core contracts."""
    registrar: Address
    manager: Address
    operator: Address
    operator_set: OperatorSetId

    async def _read_one(self, contract: Address, function: str, *arguments: Any) -> Any:
        return (await self.chain.view(CORE, contract, function, *arguments))[0]

    async def read(self) -> OperatorKeyState:
        """Return the operator's current key and membership. Raises ConfigError if the set does not use BN254 keys."""
        operator_and_set = self.operator, self.operator_set
        if await self._read_one(self.registrar, "getOperatorSetCurveType", self.operator_set) != BN254:
            raise invalid_config_error(f"Operator set {self.operator_set} does not use BN254 keys.")
        x, y = await self._read_one(self.registrar, "getBN254Key", self.operator_set, self.operator)
        return OperatorKeyState(
            G1Point(x, y) if (x, y) != (0, 0) else None,
            await self._read_one(self.manager, "isMemberOfOperatorSet", *operator_and_set),
            await self._read_one(self.manager, "isOperatorSlashable", *operator_and_set),
        )

    async def was_registered(self, key: G1Point) -> bool:
        """Return True if any operator has ever registered the key for any set.

        Such a key cannot be registered again.
        """
        return bool(await self._read_one(self.registrar, "isKeyGloballyRegistered", keccak(key.to_bytes())))

    async def deallocation_delay_blocks(self) -> int:
        """Return the number of blocks for which an operator stays slashable after leaving a set."""
        return int(await self._read_one(self.manager, "DEALLOCATION_DELAY"))

    async def last_slashable_block(self, newest: Block) -> BlockNumber:
        """Return the last block in which the operator is slashable after having left the set."""
        delay = await self.deallocation_delay_blocks()
        topics = CORE.event_topic(REMOVAL_EVENT), bytes(12) + bytes(self.operator)
        left = BlockNumber(newest.number)
        first = BlockNumber(max(0, newest.number - delay))
        read = partial(self.chain.logs_matching, self.manager, topics)
        async for _, logs in search_in_ranges(read, first, newest.number):
            for log in logs:
                _, fields = CORE.event(list(log.topics), log.data) or ("", {})
                if fields["operatorSet"] == self.operator_set:
                    left = log.block
        return BlockNumber(left + delay)

    def build_deregister_call(self) -> CallContract:
        """Build the call that deregisters the operator from the operator set."""
        parameters = self.operator, self.operator_set.avs, [self.operator_set.number]
        return CallContract(self.manager, CORE.encode_call("deregisterFromOperatorSets", parameters))

    async def build_key_rotation_calls(
        self, state: OperatorKeyState, new: KeyRegistration, key: G1Point
    ) -> Sequence[CallContract]:
        """Build the remaining calls that deregister the old key, register the new key and rejoin the operator set."""
        calls = []
        operator_and_set = self.operator, self.operator_set
        if state.key not in (None, key):
            calls.append(CallContract(self.registrar, CORE.encode_call("deregisterKey", *operator_and_set)))
        if state.key != key:
            calls.append(CallContract(self.registrar, new.calldata))
        if state.is_member:
            return calls
        joining = self.operator_set.avs, [self.operator_set.number], await self._registration_data()
        calls.append(
            CallContract(self.manager, CORE.encode_call("registerForOperatorSets", self.operator, joining))
        )
        return calls

    async def _registration_data(self) -> bytes:
        """Return the data to send to the AVS registrar when rejoining: the operator's registered network address
        (socket), if any.
        """
        registrar = await self._read_one(self.manager, "getAVSRegistrar", self.operator_set.avs)
        socket = ""
        if registrar != ZERO_ADDRESS:
            socket = await self.chain.view_or_none(REGISTRAR, registrar, "getOperatorSocket", self.operator)
        return encode(("string",), (socket,)) if socket else b""


@asynccontextmanager
async def open_operator_keys(
    config: ChainConfig, operator: Address, operator_set: OperatorSetId
) -> AsyncIterator[OperatorKeys]:
    """Connect to the chain that holds the stake. Raises ConfigError if EigenLayer's addresses there are unknown."""
    core = config.eigenlayer or EigenLayerConfig()
    async with AsyncExitStack() as stack:
        rpc = await open_core_endpoint(core, config.request_timeout_s, stack)
        rpc = rpc or await open_endpoints(config, stack)
        chain_id = await chain_id_of(rpc)
        known = CORE_CONTRACTS.get(chain_id)
        if core.key_registrar is not None:
            registrar = Address.parse(core.key_registrar)
        elif known is not None:
            registrar = known.key_registrar
        else:
            detail = f"EigenLayer's addresses on chain {chain_id} are unknown: set `chain.eigenlayer`."
            raise invalid_config_error(detail)
        scans = ScanCache(core.to_connection_config(chain_id, config.request_timeout_s) or config)
        machine = load_contract("WorkflowStateMachine")
        chain = EvmChain(MonotonicReads(rpc), chain_id, registrar, machine, scans=scans)
        (manager,) = await chain.view(CORE, registrar, "allocationManager")
        yield OperatorKeys(chain, registrar, manager, operator, operator_set)
