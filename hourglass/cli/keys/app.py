"""`hourglass keys`: creates, imports, exports, shows, lists, registers and rotates operator keys."""

import asyncio
import codecs
import warnings
from functools import partial
from getpass import GetPassWarning
from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.bls.signatures import LocalBlsSigner, SecretKey, default_backend
from hourglass.certificate.key_registration import KeyRegistration, bn254_registration, ecdsa_registration
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.confirmation import YesOption
from hourglass.cli.common.context import SafeContext
from hourglass.cli.common.key_files import (
    DEFAULT_FORMAT,
    KeyPair,
    KeystoreFormat,
    KeyType,
    decrypt_keystore,
    detect_format,
    encrypt_keystore,
    new_key,
    parse_unencrypted_key,
    read_key,
    write_private_file,
)
from hourglass.cli.common.output import Format, Output, print_rows, show_record
from hourglass.common.file_presence import is_present
from hourglass.errors import ConfigError
from hourglass.keystores.encryption import parse_keystore_json
from hourglass.reasons import Reason
from hourglass.secrets.files import decode_secret_text, read_key_file, read_plaintext_secret
from hourglass.settings.loading import load_node_settings
from hourglass.settings.usage_errors import invalid_config_error, unusable_key_error
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId

app = typer.Typer()

KeystorePath = Annotated[Path, typer.Argument(help="The keystore file.")]
PasswordFile = Annotated[
    Path | None,
    typer.Option(
        "--password-file",
        help="A file that contains the keystore's password. If omitted, the command prompts for the password.",
    ),
]
NoPassword = Annotated[bool, typer.Option("--no-password", help="The keystore has no password.")]
KindOption = Annotated[
    KeyType,
    typer.Option(
        "--kind",
        help="The key type: bn254 signs results; ecdsa (secp256k1) identifies an operator and pays for "
        "transactions.",
    ),
]


@app.command()
def new(
    keystore: KeystorePath,
    kind: KindOption = KeyType.bn254,
    password_file: PasswordFile = None,
    no_password: NoPassword = False,
    output: Output = Format.table,
) -> None:
    """Generate a key and write it to a keystore: EIP-2335 for bn254, or Ethereum keystore v3 for ecdsa."""
    key = new_key(kind)
    form = DEFAULT_FORMAT[kind]
    password = _read_password(password_file, no_password, keystore, confirm=True)
    write_private_file(keystore, encrypt_keystore(key, form, password))
    _print_public_key(keystore, form, key, output)


@app.command(name="import")
def import_(
    keystore: KeystorePath,
    source: Annotated[
        Path,
        typer.Option(
            "--from",
            help="The file to import: a Hourglass, EigenLayer, Cerberus or Ethereum keystore, or an "
            "unencrypted key as 64 hexadecimal digits or a decimal number.",
        ),
    ],
    source_password_file: Annotated[
        Path | None,
        typer.Option("--from-password-file", help="A file with the password of the keystore to import."),
    ] = None,
    kind: Annotated[
        KeyType | None,
        typer.Option(
            "--kind",
            help="The key type, if the file does not specify one. Default for an unencrypted key: bn254.",
        ),
    ] = None,
    password_file: PasswordFile = None,
    no_password: NoPassword = False,
    output: Output = Format.table,
) -> None:
    """Import a key from another tool, and write a new keystore."""
    # Read the source only once, because it may be a pipe from a secrets manager.
    data = read_key_file(source)
    if data.lstrip(codecs.BOM_UTF8 + b" \t\r\n").startswith(b"{"):
        _, key = decrypt_keystore(
            source, data, lambda: _read_password(source_password_file, no_password, source), kind
        )
    else:
        key = parse_unencrypted_key(source, decode_secret_text(source, data), kind or KeyType.bn254)
    form = KeystoreFormat.eip2335 if isinstance(key, SecretKey) else KeystoreFormat.ethereum
    password = _read_password(password_file, no_password, keystore, confirm=True)
    write_private_file(keystore, encrypt_keystore(key, form, password))
    _print_public_key(keystore, form, key, output)


@app.command()
def export(
    keystore: KeystorePath,
    target: Annotated[Path, typer.Option("--to", help="The file to write. It must not exist.")],
    form: Annotated[
        KeystoreFormat,
        typer.Option(
            "--form",
            help="The keystore format: eip2335 for Hourglass, legacy for DevKit, or ethereum for an ecdsa key.",
        ),
    ],
    target_password_file: Annotated[
        Path | None,
        typer.Option("--to-password-file", help="A file with the password for the exported keystore."),
    ] = None,
    password_file: PasswordFile = None,
    no_password: NoPassword = False,
    output: Output = Format.table,
) -> None:
    """Export a key to a keystore in another format, for use with other tools. The key is never written unencrypted."""
    _, key = read_key(keystore, lambda: _read_password(password_file, no_password, keystore))
    write_private_file(
        target,
        encrypt_keystore(key, form, _read_password(target_password_file, no_password, target, confirm=True)),
    )
    _print_public_key(target, form, key, output)


@app.command(name="show")
def show_(
    keystore: KeystorePath,
    password_file: PasswordFile = None,
    no_password: NoPassword = False,
    output: Output = Format.table,
) -> None:
    """Show a keystore's public key in the encodings needed for registration. Never shows the private key."""
    form, key = read_key(keystore, lambda: _read_password(password_file, no_password, keystore))
    _print_public_key(keystore, form, key, output)


@app.command(name="list")
def list_(
    folder: Annotated[Path, typer.Argument(help="The folder with the keystores.")],
    output: Output = Format.table,
) -> None:
    """List the keystores in a folder, with the public key that each file declares.

    No password is needed, so the public keys are not verified.
    """
    try:
        files = sorted(path for path in folder.iterdir() if path.is_file())
    except OSError as error:
        raise unusable_key_error(f"{folder}: {error.strerror}.") from error
    print_rows(
        output, f"Keystores in {folder}", [row for path in files if (row := _keystore_row(path)) is not None]
    )


@app.command()
def registration(
    operator: Annotated[str, typer.Option("--operator", help="The operator's address.")],
    avs: Annotated[str, typer.Option("--avs", help="The address of the operator set's AVS.")],
    operator_set: Annotated[
        int, typer.Option("--operator-set", min=0, max=2**32 - 1, help="The operator set's ID.")
    ],
    chain_id: Annotated[
        int,
        typer.Option("--chain-id", min=1, help="The ID of the chain on which the KeyRegistrar is deployed."),
    ],
    registrar: Annotated[str, typer.Option("--registrar", help="The address of EigenLayer's KeyRegistrar.")],
    keystore: Annotated[
        Path | None, typer.Argument(help="The keystore file. Omit it with --agent-config.")
    ] = None,
    agent_config: Annotated[
        Path | None,
        typer.Option(
            "--agent-config",
            help="An agent's settings file. Uses the agent's key for this operator set, which may be held "
            "by a remote signer.",
        ),
    ] = None,
    kind: Annotated[
        KeyType, typer.Option("--kind", help="With --agent-config: the type of key to register.")
    ] = KeyType.bn254,
    password_file: PasswordFile = None,
    no_password: NoPassword = False,
    output: Output = Format.table,
) -> None:
    """Print the key data, proof of possession and complete calldata for `KeyRegistrar.registerKey`."""
    set_id = OperatorSetId(parse_address_argument(avs), operator_set)
    registration_args = (
        parse_address_argument(registrar),
        ChainId(chain_id),
        parse_address_argument(operator),
        set_id,
    )
    match keystore, agent_config:
        case Path(), None:
            _, key = read_key(keystore, lambda: _read_password(password_file, no_password, keystore))
            if isinstance(key, SecretKey):
                key_registration = bn254_registration(
                    *registration_args, LocalBlsSigner(key, default_backend())
                )
            else:
                key_registration = ecdsa_registration(*registration_args, key)
        case None, Path():
            key_registration = asyncio.run(_register_with_agent_key(agent_config, kind, *registration_args))
        case _:
            raise typer.BadParameter("pass either a keystore or --agent-config, but not both")
    show_record(
        output,
        {
            "operator": str(key_registration.operator),
            "operator set": f"{key_registration.operator_set.avs} {key_registration.operator_set.number}",
            "digest": "0x" + key_registration.digest.hex(),
            "key data": "0x" + key_registration.key_data.hex(),
            "proof of possession": "0x" + key_registration.proof.hex(),
            "registrar": registrar,
            "call": "0x" + key_registration.calldata.hex(),
        },
    )


@app.command()
async def change(
    context: SafeContext,
    keystore: Annotated[Path, typer.Argument(help="The new key's keystore. Created if it does not exist.")],
    operator_set: Annotated[
        str,
        typer.Option(
            help="The operator set: AVS/NUMBER, or just NUMBER for a set of the state machine's AVS."
        ),
    ],
    operator: Annotated[
        str | None,
        typer.Option(
            help="The operator's address. If it differs from the account in the network file, the calls are "
            "printed instead of sent."
        ),
    ] = None,
    password_file: PasswordFile = None,
    no_password: NoPassword = False,
    yes: YesOption = False,
) -> None:
    """Rotate an operator's BLS key in an operator set.

    EigenLayer does not allow replacing a key while the operator is slashable, so a rotation takes two weeks on
    Ethereum. Each run performs the next possible step, and reports when to run the command again and when to give the
    node the new key.
    """
    from hourglass.cli.keys.rotation import rotate_key

    def password(confirm: bool = False) -> str:
        return _read_password(password_file, no_password, keystore, confirm)

    if is_present(keystore):
        _, key = read_key(keystore, password)
    else:
        key = new_key(KeyType.bn254)
        write_private_file(keystore, encrypt_keystore(key, KeystoreFormat.eip2335, password(confirm=True)))
    if not isinstance(key, SecretKey):
        raise unusable_key_error(f"{keystore} has no BLS key.")
    await rotate_key(context, key, operator_set, operator, yes, context.output)


async def _register_with_agent_key(
    path: Path, kind: KeyType, registrar: Address, chain_id: ChainId, operator: Address, set_id: OperatorSetId
) -> KeyRegistration:
    from agent.config import AgentConfig
    from agent.signer.keys import open_keys

    async with open_keys(load_node_settings(path, AgentConfig), default_backend()) as keys:
        if kind is KeyType.bn254 and set_id in keys.bls:
            register = partial(bn254_registration, key=keys.bls[set_id])
        elif kind is KeyType.ecdsa and set_id in keys.ecdsa:
            register = partial(ecdsa_registration, key=keys.ecdsa[set_id])
        else:
            raise ConfigError(
                Reason.KEY_MISSING, f"{path} has no {kind.value} key for operator set {set_id}."
            )
        return await asyncio.to_thread(register, registrar, chain_id, operator, set_id)


def _read_password(file: Path | None, no_password: bool, keystore: Path, confirm: bool = False) -> str:
    """Read a password from a file, or prompt for it. The prompt names the keystore, as a command may need two
    passwords.
    """
    if file is not None:
        if password := read_plaintext_secret(file):
            return password
        raise unusable_key_error(
            f"{file} is empty. For a keystore without a password use --no-password instead."
        )
    if no_password:
        return ""
    with warnings.catch_warnings():
        warnings.simplefilter("error", GetPassWarning)
        try:
            # Prompt on stderr, because stdout may be piped to another program.
            entered: str = typer.prompt(
                f"Password of {keystore.name}", hide_input=True, confirmation_prompt=confirm, err=True
            )
        except GetPassWarning as error:
            raise invalid_config_error(
                "Without a terminal the command cannot prompt for the password: use --password-file."
            ) from error
    return entered


def _keystore_row(path: Path) -> dict[str, Any] | None:
    try:
        data = read_key_file(path)
        form = detect_format(data)
        keystore = parse_keystore_json(data)
    except ConfigError:
        return None
    key_field = {
        KeystoreFormat.eip2335: "pubkey",
        KeystoreFormat.legacy: "publicKey",
        KeystoreFormat.ethereum: "address",
    }[form]
    return {
        "file": path.name,
        "form": form.value,
        "public key, as the file says": str(keystore.get(key_field) or keystore.get("pubKey", "–")),
    }


def _print_public_key(path: Path, form: KeystoreFormat, key: KeyPair, output: Format) -> None:
    fields = {"keystore": str(path), "form": form.value}
    if isinstance(key, SecretKey):
        public = key.public_key(default_backend())
        fields |= {
            "public key G1 (64 bytes)": "0x" + public.g1.to_bytes().hex(),
            "public key G2 (128 bytes, imaginary first)": "0x" + public.g2.to_bytes().hex(),
            "key data for KeyRegistrar (192 bytes)": "0x" + public.key_data.hex(),
        }
    else:
        fields |= {
            "address": str(key.address),
            "key data for KeyRegistrar (20 bytes)": "0x" + bytes(key.address).hex(),
        }
    show_record(output, fields)
