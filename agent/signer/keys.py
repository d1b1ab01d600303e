"""Opens all configured signing keys, local or remote, and checks remote keys with a test signature."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from typing import TYPE_CHECKING

from agent.signer.config import BlsKeyConfig, SignerConfig
from agent.signer.signer import OperatorKeys
from hourglass.bls.curve import Backend
from hourglass.bls.signatures import BlsSigner, LocalBlsSigner
from hourglass.cerberus.config import CerberusConfig
from hourglass.certificate.ecdsa import EcdsaSigner
from hourglass.chain.transactions.account import open_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.errors import ConfigError
from hourglass.keystores.bn254 import read_keystore
from hourglass.reasons import Reason
from hourglass.secrets.files import read_key_file, read_password, register_secret_key
from hourglass.secrets.slow_keystores import warn_if_slow
from hourglass.workflow.identifiers import WORD_BYTES, Address, OperatorSetId

if TYPE_CHECKING:
    from agent.config import AgentConfig


@asynccontextmanager
async def open_keys(config: AgentConfig | SignerConfig, backend: Backend) -> AsyncIterator[OperatorKeys]:
    """Open all of the operator's keys. Connections to remote key services are closed on exit.

    Raises ConfigError(KEY_UNUSABLE), or SignerError if a remote key fails its test signature, so that an agent that
    cannot sign fails at startup.
    """
    if config.operator is None and config.operator_key is None:
        raise ConfigError(
            Reason.KEY_UNUSABLE, "The agent's keys are held by its remote signer: use the signer's settings."
        )
    bls: dict[BlsKeyConfig, BlsSigner] = {}
    accounts: dict[KeyConfig, EcdsaSigner] = {}
    with ExitStack() as connections:

        async def bls_signer(key: BlsKeyConfig) -> BlsSigner:
            if key not in bls:
                bls[key] = await _open_bls(key, backend, connections)
            return bls[key]

        async def account(key: KeyConfig) -> EcdsaSigner:
            if key not in accounts:
                accounts[key] = await open_account(key)
            return accounts[key]

        set_configs = [
            (OperatorSetId(Address.parse(set_config.avs), set_config.number), set_config)
            for set_config in config.operator_sets
        ]
        yield OperatorKeys(
            await account(config.operator_key) if config.operator_key else await operator_address(config),
            {
                operator_set: await bls_signer(key)
                for operator_set, set_config in set_configs
                if (key := set_config.bls_key or config.bls_key)
            },
            {
                operator_set: await account(set_config.ecdsa_key)
                for operator_set, set_config in set_configs
                if set_config.ecdsa_key is not None
            },
        )


async def operator_address(config: AgentConfig | SignerConfig) -> Address:
    """Return the operator's address. Only `operator_key` is opened, which raises as `open_keys` does."""
    if config.operator_key is not None:
        return (await open_account(config.operator_key)).address
    address = (
        config.operator if isinstance(config, SignerConfig) or not config.signer else config.signer.operator
    )
    assert address is not None, "the settings were validated"
    return Address.parse(address)


async def _open_bls(key: BlsKeyConfig, backend: Backend, connections: ExitStack) -> BlsSigner:
    if key.cerberus is not None:
        return await _open_cerberus(key.cerberus, backend, connections)
    if key.keystore is None:
        raise ConfigError(Reason.KEY_UNUSABLE, "The BLS key's settings have no `keystore`.")
    password = read_password(key.password_file, key.password_env)
    try:
        sealed = read_key_file(key.keystore)
        with warn_if_slow(key.keystore):
            secret = await asyncio.to_thread(read_keystore, sealed, password, backend)
        register_secret_key(key.keystore, secret.scalar.to_bytes(WORD_BYTES, "big"))
        return LocalBlsSigner(secret, backend)
    except ConfigError as error:
        raise ConfigError(error.reason, f"{key.keystore}: {error.detail}") from error


async def _open_cerberus(config: CerberusConfig, backend: Backend, connections: ExitStack) -> BlsSigner:
    # gRPC is an optional dependency, so import it only when needed.
    try:
        from hourglass.cerberus.signer import CerberusSigner
    except ImportError as error:
        detail = f"`cerberus` needs {error.name}: install hourglass-workflow[grpc]."
        raise ConfigError(Reason.INVALID_CONFIG, detail) from error
    signer = connections.enter_context(CerberusSigner.open(config, backend))
    await asyncio.to_thread(signer.self_test)
    return signer
