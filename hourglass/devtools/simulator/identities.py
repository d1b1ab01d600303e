"""The addresses, accounts, keys and operator sets of a simulated network. They are the same for every seed."""

from functools import cache
from hashlib import sha256, sha384

from agent.signer.signer import OperatorKeys
from hourglass.bls.signatures import LocalBlsSigner, SecretKey, default_backend
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.transactions.account import Account
from hourglass.devtools.simulator.own_tables import SECOND_SET
from hourglass.devtools.simulator.workflows import BN254_SET, ECDSA_SET
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId

CHAIN_ID = ChainId(31_337)
STATE_MACHINE = Address(b"\xaa" * 20)
AVS = Address(b"\xbb" * 20)


@cache
def derive_account(name: str) -> Account:
    """Derive a deterministic secp256k1 account from a name."""
    secret = sha256(f"account of {name}".encode()).digest()
    return Account(address_of(secret), secret)


@cache
def derive_bls_key(number: int) -> LocalBlsSigner:
    """Derive a deterministic BN254 key from an operator's number."""
    # The keys must be unrelated: with consecutive secrets, two wrong signatures could add up to two right ones.
    entropy = sha384(f"key of operator {number}".encode()).digest()
    return LocalBlsSigner(SecretKey.from_entropy(entropy), default_backend())


ADMIN = derive_account("admin")
RELAYER = derive_account("relayer of the adversary")


def operator_sets() -> tuple[OperatorSetId, ...]:
    """Return the BN254 and the ECDSA operator set. Every operator belongs to both."""
    return OperatorSetId(AVS, BN254_SET), OperatorSetId(AVS, ECDSA_SET)


def bn254_sets(has_own_tables: bool) -> tuple[OperatorSetId, ...]:
    """Return the BN254 operator sets. An AVS that keeps its own tables has a second set."""
    first, _ = operator_sets()
    return (first, OperatorSetId(AVS, SECOND_SET)) if has_own_tables else (first,)


@cache
def derive_operator_keys(index: int, has_own_tables: bool = False) -> OperatorKeys:
    """Derive an operator's account and its key for each operator set."""
    _, on_ecdsa = operator_sets()
    account = derive_account(f"operator {index}")
    return OperatorKeys(
        account if index % 2 else account.address,  # Every second operator keeps its account cold.
        dict.fromkeys(bn254_sets(has_own_tables), derive_bls_key(index)),
        {on_ecdsa: derive_account(f"ecdsa {index}")},
    )
