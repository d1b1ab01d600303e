"""Generates keys and settings files for nodes on a development chain. The keys are for testing only."""

import secrets
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from agent.signer.signer import OperatorKeys
from hourglass.bls.signatures import ENTROPY_BYTES, LocalBlsSigner, SecretKey, default_backend
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.transactions.account import Account
from hourglass.keystores.bn254 import write_keystore
from hourglass.localnet.deployment import Deployment, OperatorRegistration, OperatorSetRef
from hourglass.secrets.files import write_secret
from hourglass.workflow.identifiers import WORD_BYTES, OperatorSetId

LIGHT_SCRYPT_N = 2**4
"""A deliberately low scrypt cost, which makes test keystores fast and insecure."""


@dataclass(frozen=True, slots=True)
class NodeFolder:
    """The folder with a node's files. It has two paths, because the node may see it at a different location, for
    example in a container.
    """

    local_path: Path
    node_path: Path

    @classmethod
    def make(cls, parent: Path, name: str, found_in: Path | None = None) -> NodeFolder:
        """Create a node's folder. `found_in` is the path as the node sees it, and defaults to the created folder."""
        folder = parent / name
        folder.mkdir(exist_ok=True)
        return cls(folder, found_in or folder)

    def write_secret(self, name: str, text: str) -> str:
        """Write a file that only its owner can read, and return the path as the node sees it."""
        write_secret(self.local_path / name, text)
        return str(self.node_path / name)

    def write_settings(self, name: str, settings: Mapping[str, Any]) -> Path:
        """Write the settings as YAML."""
        path = self.local_path / name
        path.write_text(yaml.safe_dump(dict(settings), sort_keys=False), "utf-8")
        return path


@dataclass(frozen=True, slots=True)
class OperatorSecrets:
    """All keys of an operator."""

    account: Account
    stakes: Mapping[OperatorSetRef, int]
    bls: Mapping[OperatorSetRef, SecretKey]
    """One BLS key per operator set, since a key can be registered only once."""
    ecdsa: Mapping[OperatorSetRef, Account]
    """One key per operator set that signs with ECDSA."""

    @classmethod
    def generate(
        cls, stakes: Mapping[OperatorSetRef, int], ecdsa_sets: Sequence[OperatorSetRef] = ()
    ) -> OperatorSecrets:
        """Generate random keys for the operator sets in `stakes`."""
        bls = {
            operator_set: SecretKey.from_entropy(secrets.token_bytes(ENTROPY_BYTES))
            for operator_set in stakes
            if operator_set not in ecdsa_sets
        }
        return cls(
            new_account(),
            stakes,
            bls,
            {operator_set: new_account() for operator_set in stakes if operator_set in ecdsa_sets},
        )

    @property
    def registration(self) -> OperatorRegistration:
        """The data needed to register this operator on-chain."""
        weights = {operator_set: (stake,) for operator_set, stake in self.stakes.items()}
        ecdsa_keys = {operator_set: account.address for operator_set, account in self.ecdsa.items()}
        return OperatorRegistration(self.account.address, self.bls, weights, ecdsa_keys)

    def write(self, folder: NodeFolder, deployment: Deployment) -> dict[str, Any]:
        """Write the signing keys to files, and return the agent settings that refer to those files."""
        password = secrets.token_hex(16)
        password_file = folder.write_secret("password", password)
        sets: list[dict[str, Any]] = []
        for number, (operator_set, secret) in enumerate(self.bls.items(), start=1):
            keystore = folder.write_secret(f"bls-{number}.json", encrypt_lightly(secret, password))
            bls_key = {"keystore": keystore, "password_file": password_file}
            sets.append(_operator_set_settings(deployment, operator_set) | {"bls_key": bls_key})
        for number, (operator_set, account) in enumerate(self.ecdsa.items(), start=1):
            ecdsa_key = {"file": folder.write_secret(f"ecdsa-{number}.key", account.secret.hex())}
            sets.append(_operator_set_settings(deployment, operator_set) | {"ecdsa_key": ecdsa_key})
        return {"operator": str(self.account.address), "operator_sets": sets}


def new_account() -> Account:
    """A new random account."""
    secret = secrets.token_bytes(WORD_BYTES)
    return Account(address_of(secret), secret)


def _operator_set_settings(deployment: Deployment, operator_set: OperatorSetRef) -> dict[str, Any]:
    avs, number = deployment.operator_set_id(operator_set)
    return {"avs": str(avs), "number": number}


def encrypt_lightly(secret: SecretKey, password: str) -> str:
    """Return a keystore that opens at once, and therefore protects nothing."""
    salt = secrets.token_bytes(32)
    iv = secrets.token_bytes(16)
    return write_keystore(secret, password, salt, iv, default_backend(), scrypt_n=LIGHT_SCRYPT_N).decode()


def operator_keys(
    account: Account, sets: Sequence[OperatorSetId], ecdsa_sets: Collection[int]
) -> OperatorKeys:
    """Generate one signing key per operator set, since a key can be registered only once."""
    return OperatorKeys(
        account.address,
        {operator_set: new_bls_key() for operator_set in sets if operator_set.number not in ecdsa_sets},
        {operator_set: new_account() for operator_set in sets if operator_set.number in ecdsa_sets},
    )


def new_bls_key() -> LocalBlsSigner:
    """Return a signer with a new random BLS key."""
    return LocalBlsSigner(SecretKey.from_entropy(secrets.token_bytes(ENTROPY_BYTES)), default_backend())
