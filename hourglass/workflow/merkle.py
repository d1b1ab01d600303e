"""A Merkle root of the observed values, and proofs for OpenZeppelin's `MerkleProof.verify`.

The tree is OpenZeppelin's StandardMerkleTree (npm @openzeppelin/merkle-tree): leaves are hashed twice, so that no inner
node can pass for one, and sorted; pairs are hashed smaller first, so that a proof needs no sides. For `abi.encode`d
rows, the roots equal that library's.
"""

from collections.abc import Iterable, Sequence

from hourglass.common.keccak import keccak
from hourglass.workflow.reducers import Weighed, any_stake_can, built_in, with_stake


@built_in("merkle_root", any_stake_can("add a leaf"))
def merkle_root(observations: Sequence[Weighed[bytes]]) -> bytes:
    """The root of all values, 32 bytes. One liar can add one leaf.

    A value that two operators observed is in the tree twice; its proof is valid all the same.
    """
    return merkle_root_of(observation.value for observation in with_stake(observations))


def merkle_root_of(values: Iterable[bytes]) -> bytes:
    """The root of these values, in any order. Raises ValueError if there are none."""
    return _tree(values)[0]


def merkle_proof(values: Iterable[bytes], value: bytes) -> tuple[bytes, ...]:
    """The proof that `value` is under `merkle_root_of(values)`: siblings from its leaf up, each 32 bytes.

    On-chain: `MerkleProof.verify(proof, root, keccak256(bytes.concat(keccak256(value))))`. Raises ValueError if `value`
    is not one of the values.
    """
    tree = _tree(values)
    # The second half of the tree are its leaves.
    try:
        at = tree.index(_leaf(value), len(tree) // 2)
    except ValueError as error:
        raise ValueError("the value is not among those of the tree") from error
    proof = []
    while at > 0:
        # Left children have odd indexes, right children even ones.
        proof.append(tree[at + 1 if at % 2 else at - 1])
        at = (at - 1) // 2
    return tuple(proof)


def _leaf(value: bytes) -> bytes:
    return keccak(keccak(value))


def _tree(values: Iterable[bytes]) -> list[bytes]:
    """The complete binary tree as a heap: node i has the children 2i + 1 and 2i + 2, and the leaves come last."""
    leaves = sorted(map(_leaf, values), reverse=True)
    if not leaves:
        raise ValueError("a Merkle tree needs a value")
    tree = [b""] * (len(leaves) - 1) + leaves
    for at in reversed(range(len(leaves) - 1)):
        tree[at] = keccak(b"".join(sorted(tree[2 * at + 1 : 2 * at + 3])))
    return tree
