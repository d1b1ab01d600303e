"""The builds of the contracts: the ones that this package deploys, and the ones that earlier releases deployed.

Contracts are immutable, so a deployment outlives the source that it was compiled from. The folder `released` keeps the
ABI and bytecode of every released build, under the first release that had it.
"""

from dataclasses import dataclass
from functools import cache
from importlib import resources
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.code_identity import creates
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import Contract, load_contract, read_contract
from hourglass.common.bounded_json import parse_json
from hourglass.workflow.identifiers import Address

PACKAGE = resources.files("hourglass.chain")
GUARDED_FEEDS = ("GuardedPriceFeed", "GuardedStreamFeed", "KeyedFeed")
FIRST_HALTING_RELEASE = "2766dd98"
"""Commands keep the guarded feeds of this release and later ones, because readers have their addresses."""
CREATED_BY_CONSTRUCTOR = {"Schedules": ("timedSchedule", "eventSchedule")}
"""Getters of the contracts that a constructor creates. Two builds may differ only in the code of those contracts."""


@dataclass(frozen=True, slots=True)
class Build:
    """One compilation of a contract."""

    name: str
    release: str | None
    """The commit of the first release that had this build, or None if the build is not released yet."""

    @property
    def contract(self) -> Contract:
        """The build's ABI and bytecode."""
        return load_contract(self.name) if self.release is None else _load_released(self.name, self.release)

    @property
    def is_current(self) -> bool:
        """True if this is the build that the package deploys."""
        return self.contract.bytecode == load_contract(self.name).bytecode

    def create2_address(self, *arguments: Any) -> Address:
        """Return the address at which `hourglass deploy` created this build with these constructor arguments."""
        return compute_create2_address(self.contract.encode_creation_code(*arguments))


@cache
def _load_released(name: str, release: str) -> Contract:
    return read_contract(PACKAGE.joinpath("released", release, f"{name}.json").read_text("utf-8"))


@cache
def released_builds() -> tuple[Build, ...]:
    """Return every released build, oldest first."""
    index = parse_json(PACKAGE.joinpath("released", "index.json").read_text("utf-8"))
    return tuple(Build(name, release) for release, names in index.items() for name in names)


@cache
def builds_of(name: str) -> tuple[Build, ...]:
    """Return a bundled contract's builds, oldest first. The last one is the build that the package deploys."""
    released = tuple(build for build in released_builds() if build.name == name)
    return released if released and released[-1].is_current else (*released, Build(name, None))


def build_in_release(name: str, release: str) -> Build:
    """Return the build of a contract that a release deployed, which may be that of an earlier release."""
    builds = released_builds()
    last = max(position for position, build in enumerate(builds) if build.release == release)
    return next(build for build in reversed(builds[: last + 1]) if build.name == name)


def _bundled_names() -> list[str]:
    return sorted(file.name.removesuffix(".json") for file in PACKAGE.joinpath("abi").iterdir())


def identify_creation_code(code: bytes) -> str | None:
    """Return the name of the contract whose current build this code deploys, with any arguments, or None."""
    return next(
        (name for name in _bundled_names() if (own := load_contract(name).bytecode) and code.startswith(own)),
        None,
    )


def in_every_build(name: str, code: bytes, since: str | None = None) -> list[bytes]:
    """Return a bundled contract's creation code, with its arguments, in each build from the release `since` on."""
    builds = builds_of(name)
    if not code.startswith(current := builds[-1].contract.bytecode):
        return [code]
    start = 0 if since is None else builds.index(Build(name, since))
    return [build.contract.bytecode + code.removeprefix(current) for build in builds[start:]]


def identify_code(*runtime_codes: bytes) -> Build | None:
    """Return the build whose creation code deploys all of this code, or None. Immutable variables are ignored.

    If the code does not distinguish two builds of a contract, the older one is returned.
    """
    matches = [
        build
        for name in _bundled_names()
        for build in builds_of(name)
        if all(creates(build.contract.bytecode, code) for code in runtime_codes)
    ]
    if not matches:
        return None
    # A factory's creation code contains that of the contracts that it creates, so the shortest match is the contract.
    name = min(matches, key=lambda build: len(build.contract.bytecode)).name
    return next(build for build in matches if build.name == name)


async def identify_deployment(chain: EvmChain, address: Address) -> Build | None:
    """Return the build that is deployed at this address, or None if it is no known build. Raises ChainError."""
    code = await chain.code(address)
    build = identify_code(code)
    if build is None or build.name not in CREATED_BY_CONSTRUCTOR:
        return build
    created = [
        await chain.code(*await chain.view(load_contract(build.name), address, getter))
        for getter in CREATED_BY_CONSTRUCTOR[build.name]
    ]
    return identify_code(code, *created)


async def find_earlier_deployments(chain: EvmChain, name: str, *arguments: Any) -> dict[Build, Address]:
    """Return the CREATE2 deployments of a contract's replaced builds, newest first. Raises ChainError.

    Anyone can create such a deployment at any time. It may hold users' funds, but must never take the current build's
    place merely because it exists.
    """
    addresses = {build: build.create2_address(*arguments) for build in reversed(builds_of(name)[:-1])}
    return {build: address for build, address in addresses.items() if await chain.has_code(address)}
