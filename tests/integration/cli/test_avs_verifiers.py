"""`hourglass avs join` and `avs check` accept only EigenLayer's verifiers, or genuine ones of the AVS."""

from collections.abc import AsyncIterator
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.transactions import transact
from support.guides.avs_launch import Launch
from support.guides.avs_own_tables import check_avs, join_as, launch_with_own_tables, read_invitation
from support.guides.saved_launches import SavedLaunches

from hourglass.avs.deployment import MACHINE, OWN_VERIFIERS
from hourglass.avs.membership.roles import Role
from hourglass.avs.networks import BUILT_IN
from hourglass.chain.contracts.create2 import FACTORY, SALT, compute_create2_address
from hourglass.chain.contracts.own_verifiers import VerifierOrigin
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.localnet.deployment import SETUP_GAS, DeploymentScript
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.processes

OTHER = Address(b"\x11" * 20)
IMPLEMENTATION_SLOT = hex(int.from_bytes(keccak(b"eip1967.proxy.implementation")) - 1)


@pytest.fixture
async def launch(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Launch]:
    async with launches.restore(tmp_path, launch_with_own_tables) as restored:
        yield restored


async def deploy_verifier(
    launch: Launch, invitation: Any, curve: str, suffix: bytes = b"", **changes: Any
) -> str:
    """Deploy a verifier as `avs apply` does, but with other arguments, or with bytes after its creation code."""
    core, avs = invitation["chain"]["eigenlayer"], invitation["avs"]
    origin = VerifierOrigin(
        avs, avs, launch.source.chain_id, core["allocation_manager"], core["key_registrar"]
    )
    code = load_contract(OWN_VERIFIERS[curve]).encode_creation_code(origin._replace(**changes)) + suffix
    call = {"from": launch.address("deployer"), "to": str(FACTORY), "data": "0x" + (SALT + code).hex()}
    await transact(launch.source, call)
    return str(compute_create2_address(code))


async def deploy_machine(launch: Launch, invitation: Any, bn254: str, ecdsa: str) -> str:
    """Deploy another state machine that names the AVS."""
    request = (
        "eth_getStorageAt",
        invitation["chain"]["contracts"]["state_machine"],
        IMPLEMENTATION_SLOT,
        "latest",
    )
    implementation, admin = "0x" + (await launch.source.request(*request))[-40:], launch.account("deployer")
    arguments = admin.address, bn254, invitation["avs"], [admin.address]
    script = await DeploymentScript.for_account(launch.source, admin)
    machine = script.deploy(
        "ERC1967Proxy", implementation, load_contract(MACHINE).encode_call("initialize", *arguments)
    )
    script.call(MACHINE, machine, SETUP_GAS, "setEcdsaVerifier", ecdsa)
    await script.run()
    return str(machine)


def write_invitation(
    launch: Launch, good: Any, eigenlayer: dict[str, Any] | None = None, **contracts: Any
) -> None:
    forged = deepcopy(good)
    forged["chain"]["contracts"] |= contracts
    forged["chain"]["eigenlayer"] |= eigenlayer or {}
    launch.file.with_name("invitation.yaml").write_text(yaml.dump(forged, Dumper=yaml.CSafeDumper))


async def test_join_rejects_every_verifier_that_is_not_genuine(launch: Launch, tmp_path: Path) -> None:
    good, eigenlayer = read_invitation(launch), launch.rehearsal.addresses
    bn254, ecdsa = (good["chain"]["contracts"][f"{curve}_verifier"] for curve in OWN_VERIFIERS)
    copy = await deploy_verifier(launch, good, "bn254", b"\0")
    code = await launch.source.request("eth_getCode", bn254, "latest")
    await launch.source.request("anvil_setCode", copy, code)  # so that even the immutables are equal
    false_pairs = [
        (copy, ecdsa),
        (bn254, await deploy_verifier(launch, good, "ecdsa", avs=OTHER)),
        (await deploy_verifier(launch, good, "bn254", allocation_manager=OTHER), ecdsa),
        (bn254, eigenlayer.ecdsa_verifier),
    ]
    for first, second in false_pairs:
        machine = await deploy_machine(launch, good, first, second)
        write_invitation(launch, good, state_machine=machine, bn254_verifier=first, ecdsa_verifier=second)
        with pytest.raises(ConfigError, match="is not a known build"):
            await join_as(launch, "payer")

    unnamed = {"bn254_verifier": None, "ecdsa_verifier": None}
    imitation = await deploy_machine(launch, good, copy, eigenlayer.ecdsa_verifier)
    other_keys = {
        f"{c}_verifier": await deploy_verifier(launch, good, c, key_registrar=OTHER) for c in OWN_VERIFIERS
    }
    other_keys["state_machine"] = await deploy_machine(launch, good, *other_keys.values())
    cases: list[tuple[dict[str, Any], dict[str, Any], str]] = [
        ({}, {"state_machine": machine, "ecdsa_verifier": None}, "either two verifiers of its own"),
        ({}, {"state_machine": machine}, f"has {eigenlayer.ecdsa_verifier} as its ecdsaVerifier"),
        ({}, {"bn254_verifier": copy}, f"has {bn254} as its verifier, not {copy}"),
        ({}, unnamed, "not EigenLayer's verifier"),
        ({"bn254_verifier": None}, unnamed, "not EigenLayer's verifier"),
        (
            {"bn254_verifier": copy},
            unnamed | {"state_machine": imitation},
            "has the interface of an AVS's own",
        ),
        ({"key_registrar": str(OTHER)}, other_keys, "is not a known build"),
    ]
    for claimed, contracts, message in cases:
        write_invitation(launch, good, claimed, **contracts)
        with pytest.raises(ConfigError, match=message):
            await join_as(launch, "payer")
    for role in Role:
        with pytest.raises(ConfigError, match=r"is not a known build.*Do not use this invitation"):
            await join_as(
                launch, role.value, *["--operator-set", "1"] * (role is Role.operator), key="operator-1"
            )
    assert not any((tmp_path / f"joined-{role.value}").exists() for role in Role)

    write_invitation(launch, good)
    assert (await join_as(launch, "payer"))["ready"]


async def test_check_fails_for_a_copy_of_the_verifier_and_for_other_core_contracts_than_the_built_in(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    good = read_invitation(launch)
    with monkeypatch.context() as patched:
        patched.setitem(BUILT_IN, launch.source.chain_id, {"allocation_manager": str(OTHER)})
        (row,) = await check_avs(launch, "verifiers")
    assert (row["verdict"], str(OTHER) in row["seen"]) == ("fails", True)

    copy = await deploy_verifier(launch, good, "bn254", b"\0")
    machine = await deploy_machine(launch, good, copy, good["chain"]["contracts"]["ecdsa_verifier"])
    contracts = {"state_machine": machine, "bn254_verifier": copy}
    launch.edit(chain=launch.settings()["chain"] | {"contracts": contracts})
    (row,) = await check_avs(launch, "verifiers")
    assert (row["verdict"], copy in row["seen"]) == ("fails", True)
