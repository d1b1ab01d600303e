"""A reducer that computes the Merkle root of the observations, and a function that builds Merkle proofs.

The tree has the format of OpenZeppelin's StandardMerkleTree (npm @openzeppelin/merkle-tree), so `MerkleProof.verify`
accepts the proofs. For ABI-encoded values, the roots are the same as in that library.

Each leaf is hashed twice, so that an inner node cannot pose as a leaf. The leaves are then sorted. Each pair is hashed
in ascending order, so proofs need no left or right flags.
"""

from collections.abc import Iterable, Sequence

from hourglass.common.keccak import keccak
from hourglass.workflow.reducers.basic import Weighed, builtin_reducer, with_stake, zero_tolerance


@builtin_reducer("merkle_root", zero_tolerance("add a leaf"))
def merkle_root(observations: Sequence[Weighed[bytes]]) -> bytes:
    """Return the 32-byte Merkle root of all observed values. Each Byzantine operator can add one leaf.

    A value that two operators observed appears in the tree twice, and its proof is still valid.
    """
    return merkle_root_of(observation.value for observation in with_stake(observations))


def merkle_root_of(values: Iterable[bytes]) -> bytes:
    """Compute the root that the `merkle_root` reducer produces for these values.

    Args:
        values: The leaf values, in any order.

    Returns:
        The 32-byte root.

    Raises:
        ValueError: `values` is empty.
    """
    return _build_tree(values)[0]


def merkle_proof(values: Iterable[bytes], value: bytes) -> tuple[bytes, ...]:
    """Build a Merkle proof that `value` is included in `merkle_root_of(values)`.

    Verify it on-chain with `MerkleProof.verify(proof, root, keccak256(bytes.concat(keccak256(value))))`.

    Args:
        values: All leaf values, in any order.
        value: The value to prove.

    Returns:
        The 32-byte sibling hashes, from the leaf up to the root.

    Raises:
        ValueError: `value` is not in `values`.
    """
    tree = _build_tree(values)
    # The leaves occupy the second half of the list.
    try:
        index = tree.index(_leaf_hash(value), len(tree) // 2)
    except ValueError as error:
        raise ValueError("the value to prove is not a leaf of the Merkle tree") from error
    proof = []
    while index > 0:
        # Left children have odd indexes, right children even ones.
        proof.append(tree[index + 1 if index % 2 else index - 1])
        index = (index - 1) // 2
    return tuple(proof)


def _leaf_hash(value: bytes) -> bytes:
    return keccak(keccak(value))


def _build_tree(values: Iterable[bytes]) -> list[bytes]:
    """Build the tree in heap layout: node i has the children 2i + 1 and 2i + 2, and the leaves come last."""
    leaves = sorted(map(_leaf_hash, values), reverse=True)
    if not leaves:
        raise ValueError("cannot build a Merkle tree from an empty list of values")
    tree = [b""] * (len(leaves) - 1) + leaves
    for index in reversed(range(len(leaves) - 1)):
        tree[index] = keccak(b"".join(sorted(tree[2 * index + 1 : 2 * index + 3])))
    return tree
