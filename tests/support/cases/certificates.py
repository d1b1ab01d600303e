"""Operator tables, signers and certificates of any size, for property tests.

The i-th key is base + i·step, so the keys and signatures of a thousand operators cost a thousand additions.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from itertools import islice

from eth_hash.auto import keccak
from hypothesis import strategies as st

from hourglass.bls.curve import G1_GENERATOR, G2_GENERATOR, SUBGROUP_ORDER, G1Point, hash_to_g1
from hourglass.bls.signatures import PublicKey, SecretKey, default_backend
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    MessageHash,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)

BACKEND = default_backend()
MAX_OPERATORS = 1_024
SMALL_TABLE_SIZE = 5
MAX_WEIGHT_TYPES = 3
MAX_PALETTE_SIZE = 4
MAX_WEIGHT = 2**128
SET = OperatorSetId(Address(b"\xa5" * 20), 1)
TIMESTAMP = ReferenceTimestamp(1_700_000_000)
BASE, STEP = (int.from_bytes(keccak(name), "big") % SUBGROUP_ORDER for name in (b"base", b"step"))

Weights = tuple[StakeWeight, ...]


def secret_key(number: int) -> SecretKey:
    return SecretKey((BASE + number * STEP) % SUBGROUP_ORDER)


@cache
def public_keys() -> tuple[PublicKey, ...]:
    """Return the public keys of the largest table."""
    g1, g2 = (
        BACKEND.g1_linear_combination([G1_GENERATOR], [BASE]),
        BACKEND.g2_linear_combination([G2_GENERATOR], [BASE]),
    )
    step = SecretKey(STEP).public_key(BACKEND)
    keys = []
    for _ in range(MAX_OPERATORS):
        keys.append(PublicKey(g1, g2))
        g1, g2 = BACKEND.g1_sum([g1, step.g1]), BACKEND.g2_sum([g2, step.g2])
    return tuple(keys)


@cache
def address(number: int) -> Address:
    return Address(keccak(b"operator %d" % number)[-20:])


def table_of(
    size: int,
    palette: Sequence[Weights],
    operator_set: OperatorSetId = SET,
    reference_timestamp: ReferenceTimestamp = TIMESTAMP,
) -> OperatorTable:
    """Build a table of `size` operators, whose weights cycle through `palette`."""
    operators = tuple(
        Operator(address(number), key.g1, key.g2, palette[number % len(palette)])
        for number, key in enumerate(islice(public_keys(), size))
    )
    return OperatorTable(operator_set, reference_timestamp, 0, operators, BACKEND)


def signatures(
    table: OperatorTable, message_hash: MessageHash, signers: Sequence[int]
) -> dict[Address, G1Point]:
    """Return the signatures of the operators at these indices of a table from `table_of`."""
    point = hash_to_g1(table.digest(message_hash))
    signature, step = (BACKEND.g1_linear_combination([point], [scalar]) for scalar in (BASE, STEP))
    found = {}
    wanted = set(signers)
    for number in range(max(signers) + 1):
        if number in wanted:
            found[address(number)] = signature
        signature = BACKEND.g1_sum([signature, step])
    return found


@dataclass(frozen=True)
class Case:
    """A table, a message and its signers."""

    table: OperatorTable
    signers: tuple[int, ...]
    """At least one index, in ascending order."""
    message_hash: MessageHash

    @cached_property
    def certificate(self) -> Certificate:
        """The certificate that `certify` builds."""
        made = signatures(self.table, self.message_hash, self.signers)
        return certify(self.table, self.message_hash, made, BACKEND)

    @property
    def absent(self) -> int:
        """The number of non-signers."""
        return len(self.table.operators) - len(self.signers)

    @property
    def signed(self) -> Weights:
        """The signers' total weights, summed independently of the product's code."""
        totals = [0] * len(self.table.operators[0].weights)
        for index in self.signers:
            for column, weight in enumerate(self.table.operators[index].weights):
                totals[column] += weight
        return tuple(StakeWeight(total) for total in totals)

    def __repr__(self) -> str:
        size = len(self.table.operators)
        return f"Case({size} operators, {self.table.operators[0].weights}…, signers {self.signers})"


def palettes(columns: int) -> st.SearchStrategy[list[Weights]]:
    """Generate rows of `columns` weights. They include zeros, which the verifier accepts."""
    weight = st.integers(0, 9) | st.integers(0, MAX_WEIGHT)
    row = st.tuples(*[weight.map(StakeWeight)] * columns)
    return st.lists(row, min_size=1, max_size=MAX_PALETTE_SIZE)


def signer_sets(size: int) -> st.SearchStrategy[tuple[int, ...]]:
    """Generate non-empty signer sets, with a bias towards all, all but one, and a single signer."""
    everybody = 2**size - 1
    single = st.integers(0, size - 1).map(lambda index: 1 << index)
    masks = st.integers(1, everybody) | st.just(everybody) | single
    if size > 1:
        masks |= single.map(lambda bit: everybody ^ bit)
    return masks.map(lambda mask: tuple(index for index in range(size) if mask >> index & 1))


@st.composite
def cases(draw: st.DrawFn, smallest: int = 1, largest: int = 17) -> Case:
    """Generate cases that are mostly small, and sometimes exceed the next powers of two."""
    size = draw(st.integers(smallest, SMALL_TABLE_SIZE) | st.integers(smallest, largest))
    palette = draw(st.integers(1, MAX_WEIGHT_TYPES).flatmap(palettes))
    signers = draw(signer_sets(size))
    message_hash = MessageHash(draw(st.binary(min_size=32, max_size=32)))
    return Case(table_of(size, palette), signers, message_hash)


def verifier_accepts(
    signed: Sequence[StakeWeight], total: Sequence[StakeWeight], threshold: BasisPoints
) -> bool:
    """Apply the rule of `verifyCertificateProportion`: signed ≥ ⌊total · bps / 10,000⌋ for each weight type."""
    return all(
        have >= whole * threshold // FULL_BASIS_POINTS for have, whole in zip(signed, total, strict=True)
    )
