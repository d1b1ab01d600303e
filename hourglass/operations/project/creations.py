"""The planned deployment of a project's contract, and a simulation of whether its constructor uses `msg.sender`.

Under CREATE2, `msg.sender` is the deployment proxy, which can neither call nor withdraw. The simulation runs each
constructor for two callers at the same address, and compares the code and storage that result. It therefore finds
owners, roles, minted tokens and immutables alike, and ignores a caller that only appears in an event.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.create2 import FACTORY, SALT, compute_create2_address
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.gas_limits import MAX_SIMULATION_GAS
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.operations.project.mocks import constructing_at
from hourglass.operations.safe.fork import Fork
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

OTHER_CALLER = Address(keccak(b"hourglass other deployer")[-ADDRESS_BYTES:])
CALL_AND_RETURN = "0x6000600060006000600073{address}5af13d600060003e602e573d6000fd5b3d6000f3"
"""EVM code that calls an address without calldata, and returns or reverts with its output."""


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

    @property
    def create2_address(self) -> Address:
        """The address at which the CREATE2 proxy creates the contract."""
        return compute_create2_address(self.code, create2_salt(self.name))


def create2_salt(name: str) -> bytes:
    """Derive a CREATE2 salt from a contract's name, so that identical contracts get different addresses."""
    return bytes(keccak(name.encode()))


async def find_caller_dependent(
    chain: EvmChain,
    creator: Address,
    planned: Sequence[tuple[Creation, Address]],
    note: Callable[[str], None],
) -> list[str]:
    """Return the names of the new contracts whose code or storage would depend on the constructor's caller.

    The contracts are created in order on a local fork, and nothing is sent. If that fails, `note` receives a warning.
    """
    unchecked, found = [creation.name for creation, _ in planned if not creation.is_bundled], list[str]()
    if not unchecked:
        return found
    try:
        async with Fork.start(chain.rpc, chain.chain_id) as fork:
            for creation, address in planned:
                for library in creation.libraries:
                    if not await fork.has_code(compute_create2_address(library)):
                        await fork.execute(creator, FACTORY, SALT + library)
                if creation.name in unchecked:
                    if await _depends_on_caller(fork, creator, creation.code, address):
                        found.append(creation.name)
                    unchecked.remove(creation.name)
                if not unchecked:
                    break
                if address == creation.create2_address and creation.name not in found:
                    await fork.execute(creator, FACTORY, create2_salt(creation.name) + creation.code)
                else:
                    async with constructing_at(fork.rpc, creation.name, address, creation.code, creator):
                        await fork.execute(creator, address, b"")
    except (ChainError, ConfigError, RpcRefusedError) as error:
        reason = str(error)
        if isinstance(error, RpcRefusedError) and error.is_revert:
            reason = f"a constructor reverted: {error_text(error.data)}"
        note(
            f"! The constructor of {', '.join(unchecked)} could not be simulated ({reason}). Make sure that it gives "
            f"no role or tokens to msg.sender, which is the CREATE2 proxy {FACTORY}."
        )
    return found


async def _depends_on_caller(fork: Fork, creator: Address, code: bytes, address: Address) -> bool:
    """Compare the constructor's effects for two callers. Raises RpcRefusedError if it fails for both."""
    outcomes: list[object] = []
    for caller in (FACTORY, OTHER_CALLER):
        # The caller is a contract in both runs, so that `tx.origin` stays the creator.
        overrides = {
            str(address): {"code": f"0x{code.hex()}", "nonce": "0x1"},
            str(caller): {"code": CALL_AND_RETURN.format(address=bytes(address).hex())},
        }
        call = {"from": str(creator), "to": str(caller), "gas": hex(MAX_SIMULATION_GAS)}
        try:
            runtime = await fork.rpc.request("eth_call", call, "latest", overrides)
        except RpcRefusedError as error:
            if not error.is_revert or outcomes == [None]:
                raise
            outcomes.append(None)
            continue
        tracer = {"tracer": "prestateTracer", "tracerConfig": {"diffMode": True}, "stateOverrides": overrides}
        changed = (await fork.rpc.request("debug_traceCall", call, "latest", tracer))["post"]
        written = {
            (account, key): state[key]
            for account, state in changed.items()
            for key in ("code", "storage")
            if state.get(key)
        }
        outcomes.append((runtime, written))
    return outcomes[0] != outcomes[1]
