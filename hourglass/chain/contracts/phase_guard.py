"""A call that reverts unless a phase is still active, for batches that execute long after they were planned.

`cancelExecution` succeeds whatever the execution has done, and no deployed contract has a conditional form of it. The
guard therefore has the CREATE2 factory run a constructor that reads the phase's status. The constructor deletes its own
account, so that nobody can block the guard by running it first. It runs as the factory's child, without ether and
without any authority of the account that sends it.
"""

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.create2 import FACTORY, SALT
from hourglass.common.keccak import keccak
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    ExecutionId,
    PhaseIndex,
)

PHASE_GUARD = "requireActivePhase"
"""The function name under which a batch lists a guard."""
_SELECTOR = keccak(b"getPhaseStatus(bytes32,uint32)")[:4]
# The offsets of the arguments in the code below.
_EXECUTION_AT = 9
_PHASE_AT = 45
_MACHINE_AT = 58


def build_phase_guard(machine: Address, execution_id: ExecutionId, phase: PhaseIndex) -> CallContract:
    """Build a call that reverts unless the state machine reports the phase as ACTIVE, and otherwise changes nothing.

    `cancelExecution` succeeds whatever the execution has done, and no deployed contract has a conditional form of it.
    The guard therefore has the CREATE2 factory run a constructor that reads the phase's status. The constructor deletes
    its own account, so that nobody can block the guard by running it first. It runs as the factory's child, without
    ether and without any authority of the account that sends it.
    """
    code = bytes.fromhex(
        f"63{_SELECTOR.hex()} 6000 52"  # mstore(0, selector)
        f"7f{execution_id.hex()} 6020 52"  # mstore(32, execution)
        f"60{phase:02x} 6040 52"  # mstore(64, phase)
        f"6020 6060 6044 601c 73{bytes(machine).hex()} 5a fa"  # ok := staticcall(gas(), machine, 28, 68, 96, 32)
        f"6060 51 60{PhaseStatus.ACTIVE:02x} 14 16"  # ok := and(ok, eq(mload(96), ACTIVE))
        "605e 57 6000 80 fd"  # if iszero(ok) { revert(0, 0) }
        "5b 33 ff"  # selfdestruct(caller())
    )
    return CallContract(FACTORY, SALT + code)


def parse_phase_guard(call: CallContract) -> tuple[Address, ExecutionId, PhaseIndex] | None:
    """Return the arguments of `build_phase_guard` that give exactly this call, or None if it is not a guard."""
    code = call.data[len(SALT) :]
    if len(code) < _MACHINE_AT + ADDRESS_BYTES:
        return None
    arguments = (
        Address(code[_MACHINE_AT : _MACHINE_AT + ADDRESS_BYTES]),
        ExecutionId(code[_EXECUTION_AT : _EXECUTION_AT + WORD_BYTES]),
        PhaseIndex(code[_PHASE_AT]),
    )
    return arguments if call == build_phase_guard(*arguments) else None
