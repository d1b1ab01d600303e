"""Runs an operator's `hourglass avs` commands against a launch."""

from functools import partial
from typing import Any

import pytest
from support.guides.avs_launch import Launch

from hourglass.avs.deployment import MANAGER
from hourglass.cli.common import key_files
from hourglass.localnet.node_files import LIGHT_SCRYPT_N
from hourglass.localnet.rehearsal import STRATEGY


def make_keystores_cheap(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let commands in this process write keystores that take almost no work to encrypt and to open."""
    for name in ("write_keystore", "write_ethereum_keystore"):
        monkeypatch.setattr(key_files, name, partial(getattr(key_files, name), scrypt_n=LIGHT_SCRYPT_N))


def words(launch: Launch, *more: str) -> list[str]:
    folder = launch.file.parent
    return ["avs", "join", str(folder / "invitation.yaml"), "--folder", str(folder / "operator"), *more]


def first_run(launch: Launch, name: str = "operator-1") -> tuple[str, ...]:
    key = str(launch.file.with_name(f"{name}.key"))
    return "--rpc-url", launch.source.rpc_url, "--key", key, "--operator-set", "1"


async def join(launch: Launch, *more: str) -> Any:
    return await launch.command(*words(launch, "-y", *more))


def waits(output: Any) -> set[str]:
    return {wait["for"] for wait in output["waiting"]}


async def allocation(launch: Launch, output: Any, number: int = 1) -> int:
    """Return the magnitude that is allocated once a pending change has taken effect."""
    request = "getAllocation", output["operator"], (output["avs"], number), STRATEGY
    current, pending, _ = await launch.view(MANAGER, launch.rehearsal.addresses.allocation_manager, *request)
    return int(current + pending)


async def is_member(launch: Launch, output: Any, number: int = 1) -> bool:
    request = "isMemberOfOperatorSet", output["operator"], (output["avs"], number)
    return bool(await launch.view(MANAGER, launch.rehearsal.addresses.allocation_manager, *request))


async def launch_another(launch: Launch, name: str, **settings: Any) -> Launch:
    """Launch a second AVS on the same chains, from a folder of its own."""
    folder = launch.file.parent / name
    folder.mkdir()
    for key in launch.file.parent.glob("*.key"):
        (folder / key.name).symlink_to(key)
    (folder / launch.file.name).write_bytes(launch.file.read_bytes())
    other = Launch(launch.rehearsal, folder / launch.file.name)
    other.edit(name=name, **settings)
    await other.apply("owner")
    return other
