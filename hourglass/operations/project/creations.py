"""The planned deployment of a project's contract, and a simulation of whether it matters who creates it.

Under CREATE2, `msg.sender` is the deployment proxy, which can neither call nor withdraw. `tx.origin` is whoever sends
the creation first, because the address does not depend on the sender. The simulation runs each constructor in a real
creation, with other values for these two at the same address, and compares the code and storage that result. It
therefore finds owners, roles, minted tokens and immutables alike, and ignores an account that only appears in an event.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.create2 import FACTORY, SALT, compute_create2_address
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.gas_limits import MAX_SIMULATION_GAS
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.operations.project.mocks import constructing_at
from hourglass.operations.safe.fork import Fork
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

OTHER_CALLER = Address(keccak(b"hourglass other deployer")[-ADDRESS_BYTES:])
SWITCH, CONSTRUCTOR = (
    Address(keccak(label)[-ADDRESS_BYTES:]) for label in (b"hourglass switch", b"hourglass code")
)
CALL = "f1"
CALLCODE = "f2"
DELEGATECALL = "f4"
FORWARD = "0x6000600060006000600073{address}5a{opcode}3d600060003e602e573d6000fd5b3d6000f3"
"""EVM code that runs an address's code without calldata, and returns or reverts with its output."""
CREATE = "0x3660006000373660006000f03d600060003e6019573d6000fd5b00"
"""EVM code that creates a contract from its calldata. Unlike the proxy, it passes on the constructor's revert data."""
WITHOUT_REASON = (
    "it reverted without a reason, as it does if the contract's code exceeds the chain's size limit"
)
SIMULATION_ERRORS = (ChainError, ConfigError, RpcRefusedError)

Overrides = dict[str, dict[str, str]]
Run = tuple[dict[str, str], Overrides]
"""The request of an `eth_call`, and its state overrides."""


@dataclass(frozen=True, slots=True)
class Creation:
    """An entry that has no address yet, or one that it may lose."""

    name: str
    contract: str
    code: bytes
    terms: Sequence[str]
    arguments: Sequence[Any] = ()
    libraries: Sequence[bytes] = ()
    is_bundled: bool = True
    """True for a contract of this package, whose consumers take their owner as an argument."""
    replaces_mock: bool = False
    """True if an earlier version of the mock is at the address."""

    @property
    def create2_address(self) -> Address:
        """The address at which the CREATE2 proxy creates the contract."""
        return compute_create2_address(self.code, create2_salt(self.name))


def create2_salt(name: str) -> bytes:
    """Derive a CREATE2 salt from a contract's name, so that identical contracts get different addresses."""
    return bytes(keccak(name.encode()))


@dataclass(slots=True)
class CallerCheck:
    """The outcome of simulating new contracts' constructors."""

    dependent: list[str] = field(default_factory=list)
    """The contracts whose code or storage would depend on the constructor's caller, or on the transaction's sender."""
    unchecked: dict[str, str] = field(default_factory=dict)
    """The reason why a constructor could not be simulated, by contract."""
    reverting: dict[str, str] = field(default_factory=dict)
    """The revert reasons of the constructors that the real chain rejects too, by contract."""


async def check_callers(
    chain: EvmChain, creator: Address, planned: Sequence[tuple[Creation, Address]]
) -> CallerCheck:
    """Create the contracts in order on a local fork, and test each for two callers. Nothing is sent."""
    # A mock that the creator constructs at a listed address never sees the proxy.
    pending = [
        creation.name
        for creation, address in planned
        if not creation.is_bundled and not creation.replaces_mock and address == creation.create2_address
    ]
    check = CallerCheck()
    if not pending:
        return check
    try:
        async with Fork.start(chain.rpc, chain.chain_id) as fork:
            for index, (creation, address) in enumerate(planned):
                if creation.name in pending:
                    earlier = [known for _, known in planned[:index]]
                    await _check_constructor(check, fork, chain, creator, planned[index], earlier)
                    pending.remove(creation.name)
                if not pending:
                    break
                # A later constructor that needs this contract fails, and is reported then.
                with suppress(*SIMULATION_ERRORS):
                    await _create(fork, creator, creation, address)
    except SIMULATION_ERRORS as error:
        check.unchecked |= dict.fromkeys(pending, _describe(error))
    return check


async def _check_constructor(
    check: CallerCheck,
    fork: Fork,
    chain: EvmChain,
    creator: Address,
    planned: tuple[Creation, Address],
    earlier: Sequence[Address],
) -> None:
    """Add the outcome of one constructor to `check`. The fork already has the `earlier` contracts."""
    creation, address = planned
    try:
        await _create_libraries(fork, creator, creation)
        if await _depends_on_caller(fork, creator, creation.code, address):
            check.dependent.append(creation.name)
        elif not await fork.has_code(address):
            # The comparison may have run the constructor without a real creation's limits.
            await _simulate_creation(fork.rpc, creator, creation)
    except SIMULATION_ERRORS as error:
        is_certain = _is_revert(error) and await _always_reverts(chain, creator, creation, earlier)
        (check.reverting if is_certain else check.unchecked)[creation.name] = _describe(error)


def _is_revert(error: Exception) -> bool:
    return isinstance(error, RpcRefusedError) and error.is_revert


def _describe(error: Exception) -> str:
    if isinstance(error, RpcRefusedError) and error.is_revert:
        return f"it reverted with {error_text(error.data)}" if error.data else WITHOUT_REASON
    return str(error)


async def _always_reverts(
    chain: EvmChain, creator: Address, creation: Creation, earlier: Sequence[Address]
) -> bool:
    """Return True if the real chain confirms a revert. Anvil lacks some chains' precompiles, so it may be wrong."""
    needed = [address for address in earlier if bytes(address) in creation.code]
    if creation.libraries or not all([await chain.has_code(address) for address in needed]):
        return False  # the real chain does not have those contracts yet
    if await chain.has_code(creation.create2_address):
        return False  # a second creation always fails
    try:
        await _simulate_creation(chain.rpc, creator, creation)
    except (ChainError, RpcRefusedError) as error:
        return _is_revert(error)
    return False


async def _simulate_creation(rpc: RpcConnection, creator: Address, creation: Creation) -> None:
    data = create2_salt(creation.name) + creation.code
    await rpc.request(
        "eth_call", {"from": str(creator), "to": str(FACTORY), "data": f"0x{data.hex()}"}, "latest"
    )


async def _create_libraries(fork: Fork, creator: Address, creation: Creation) -> None:
    for library in creation.libraries:
        if not await fork.has_code(compute_create2_address(library)):
            await fork.execute(creator, FACTORY, SALT + library)


async def _create(fork: Fork, creator: Address, creation: Creation, address: Address) -> None:
    await _create_libraries(fork, creator, creation)
    if not creation.replaces_mock and await fork.has_code(address):
        return
    if address == creation.create2_address:
        with suppress(RpcRefusedError):  # a mock's constructor may accept only the creator
            await fork.execute(creator, FACTORY, create2_salt(creation.name) + creation.code)
            return
    async with constructing_at(fork.rpc, creation.name, address, creation.code, creator):
        await fork.execute(creator, address, b"")


def _forward(opcode: str, address: Address) -> str:
    return FORWARD.format(opcode=opcode, address=bytes(address).hex())


async def _depends_on_caller(fork: Fork, creator: Address, code: bytes, address: Address) -> bool:
    """Compare the constructor's effects for two callers. Raises RpcRefusedError if it fails for both."""
    # A new contract's address depends on its creator, so the proxy creates the same stub twice, and the stub runs the
    # constructor. DELEGATECALL keeps the proxy as the caller, and CALLCODE makes it the new contract. As in any
    # creation, the contract has no code meanwhile, which OpenZeppelin's `initializer` checks.
    call = {"from": str(creator), "to": str(FACTORY), "data": _forward(DELEGATECALL, SWITCH)}
    codes = {FACTORY: CREATE, CONSTRUCTOR: f"0x{code.hex()}"}
    overrides = {str(account): {"code": text} for account, text in codes.items()}
    runs = [
        (call, overrides | {str(SWITCH): {"code": _forward(opcode, CONSTRUCTOR)}})
        for opcode in (DELEGATECALL, CALLCODE)
    ]
    try:
        return await _have_different_effects(fork, runs)
    except RpcRefusedError as error:
        if not error.is_revert:
            raise
    # The constructor may need its real address, for example because of an allowance. It then runs as that address's
    # code. The caller is a contract in both runs, so that they differ in nothing else.
    overrides = {str(address): {"code": f"0x{code.hex()}", "nonce": "0x1"}}
    runs = [
        (
            {"from": str(creator), "to": str(caller)},
            overrides | {str(caller): {"code": _forward(CALL, address)}},
        )
        for caller in (FACTORY, OTHER_CALLER)
    ]
    return await _have_different_effects(fork, runs)


async def _have_different_effects(fork: Fork, runs: Sequence[Run]) -> bool:
    """Compare the planned creation with one by another caller, and with one that another account sends.

    Raises RpcRefusedError if the constructor reverts for both callers.
    """
    planned, by_other_caller = runs
    try:
        effects = await _read_effects(fork, *planned)
    except RpcRefusedError as error:
        if not error.is_revert:
            raise
        await _read_effects(fork, *by_other_caller)
        return True
    request, overrides = planned
    # A revert counts as a difference. It may only mean that the other account lacks what a stranger could get.
    others = by_other_caller, (request | {"from": str(OTHER_CALLER)}, overrides)
    return any([await _read_effects_unless_reverting(fork, *run) != effects for run in others])


async def _read_effects_unless_reverting(fork: Fork, request: dict[str, str], overrides: Overrides) -> object:
    try:
        return await _read_effects(fork, request, overrides)
    except RpcRefusedError as error:
        if not error.is_revert:
            raise
        return None


async def _read_effects(fork: Fork, request: dict[str, str], overrides: Overrides) -> object:
    """Return a call's output, and the code and storage that it writes. Raises RpcRefusedError if it reverts."""
    call = request | {"gas": hex(MAX_SIMULATION_GAS)}
    returned = await fork.rpc.request("eth_call", call, "latest", overrides)
    tracer = {"tracer": "prestateTracer", "tracerConfig": {"diffMode": True}, "stateOverrides": overrides}
    changed = (await fork.rpc.request("debug_traceCall", call, "latest", tracer))["post"]
    written = {
        (account, key): state[key]
        for account, state in changed.items()
        for key in ("code", "storage")
        if state.get(key)
    }
    return returned, written
