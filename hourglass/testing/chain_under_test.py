"""The operators, accounts and workflow definitions of the chain that tests and benchmarks run on."""

from typing import Any

from hourglass.bls.signatures import SecretKey
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.transactions.account import Account
from hourglass.localnet.deployment import LOCAL_AVS
from hourglass.workflow.authoring.triggers import always
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import PhaseDefinition, PhaseOptions, WorkflowDefinition
from hourglass.workflow.identifiers import Address, BasisPoints, OperatorSetId, PhaseIndex, Round
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import encode_continuous_metadata

WEIGHTS = (10, 20, 30, 40, 50)
"""The stakes of the operators of `SET`, in index order."""
SET = 1
"""The number of the operator set that most tests use. It has an operator table."""
OTHER_SET = 2
"""The number of a second operator set with a table."""
NO_SET = 3
"""The number of an operator set without a table."""
FOREIGN_AVS = Address(b"\xfa" * 20)
MAIN_SET_ID = OperatorSetId(LOCAL_AVS, SET)
OTHER_SET_ID = OperatorSetId(LOCAL_AVS, OTHER_SET)
FOREIGN_SET_ID = OperatorSetId(FOREIGN_AVS, SET)
KEYS = tuple(SecretKey(7_000 + index) for index in range(len(WEIGHTS)))
OPERATORS = tuple(Address(bytes([index + 1]) * 20) for index in range(len(WEIGHTS)))
FIRST = PhaseIndex(0)
SECOND = PhaseIndex(1)
THIRD_PARTY = Account(address_of(b"\x21" * 32), b"\x21" * 32)
ROUND_0 = Round(0)
TIMEOUT_S = 600


def build_phase_definition(
    name: str,
    *after: int,
    kind: PhaseType = PhaseType.IMMEDIATE,
    operator_set: int = SET,
    stake: int = 0,
    threshold: int = 6_667,
    timeout_s: int = TIMEOUT_S,
    condition: bytes | None = None,
    metadata: bytes | None = None,
    **options: Any,
) -> PhaseDefinition:
    """Build a valid phase definition for a test. `after` holds the indices of the phase's dependencies."""
    gate = encode(always()) if kind is PhaseType.CONDITIONAL else b""
    plan = (
        encode_continuous_metadata(timeout_s // 2, 2, "median")
        if kind is PhaseType.CONTINUOUS
        else b"\x01\x02"
    )
    return PhaseDefinition(
        name,
        kind,
        timeout_s,
        tuple(PhaseIndex(index) for index in after),
        gate if condition is None else condition,
        operator_set,
        plan if metadata is None else metadata,
        stake,
        BasisPoints(threshold),
        PhaseOptions(**options),
    )


ONE_PHASE = WorkflowDefinition("one", (build_phase_definition("only"),))
TWO_PHASES = WorkflowDefinition(
    "agree and update",
    (build_phase_definition("agree", kind=PhaseType.COORDINATION), build_phase_definition("update", 0)),
)
