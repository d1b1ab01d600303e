"""Distinct types for identifiers and units, so that the type checker catches mix-ups."""

from collections.abc import Iterable
from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple, NewType

from hourglass.common.keccak import keccak

ADDRESS_BYTES = 20
WORD_BYTES = 32
ADDRESS_CACHE_SIZE = 4_096
"""The number of formatted addresses to cache. Computing an address's checksum needs a hash, and nodes format the same
addresses repeatedly.
"""

ChainId = NewType("ChainId", int)
WorkflowId = NewType("WorkflowId", bytes)
"""A 32-byte workflow ID: keccak256(abi.encode(chainId, stateMachine, creator, keccak256(name), version))."""
ExecutionId = NewType("ExecutionId", bytes)
"""A 32-byte execution ID, assigned by the contract when the execution starts."""
PhaseIndex = NewType("PhaseIndex", int)
Attempt = NewType("Attempt", int)
"""The number of a phase attempt, starting at 1."""
Tick = NewType("Tick", int)
"""The number of a tick in a CONTINUOUS phase, starting at 1. Tick 0 denotes the phase as a whole."""
Round = NewType("Round", int)
"""The number of a proposal round. Deterministic phases use round 0, except during speculative execution."""
FIRST_SPECULATIVE_ROUND = Round(2**31)
"""The first of the round numbers that are reserved for speculative signatures. The state machine contract has the same
constant.

A speculative result may turn out to be wrong. Operators can then still sign the correct result in round 0.
"""
ReferenceTimestamp = NewType("ReferenceTimestamp", int)
"""The Unix timestamp that identifies one version of an operator set's table."""
ChainTime = NewType("ChainTime", int)
"""A block timestamp in Unix seconds. All deadlines use this clock."""
BlockNumber = NewType("BlockNumber", int)
SETTLED_DEPTH = 64
"""The number of later blocks after which a block is considered safe from reorgs. On fast chains,
`block_time.SETTLED_SPAN` raises this number.
"""
BasisPoints = NewType("BasisPoints", int)
"""A share in hundredths of a percent, from 0 to 10,000."""
StakeWeight = NewType("StakeWeight", int)
"""An operator's weight in EigenLayer's operator tables, uint256."""
InputsHash = NewType("InputsHash", bytes)
MessageHash = NewType("MessageHash", bytes)
"""The 32-byte message that a certificate attests to. Operators sign a `Digest` derived from it."""
Digest = NewType("Digest", bytes)
"""The 32-byte digest that an operator's BLS key signs."""
TxHash = NewType("TxHash", bytes)


class ChainPrefixError(ValueError):
    """An address starts with a chain's short name, and the reader cannot verify the chain."""


class ChecksumError(ValueError):
    """A mixed-case address has an invalid EIP-55 checksum, which indicates a typo."""


class Address(bytes):
    """An EVM address, stored as 20 bytes so that comparisons ignore letter case.

    `str()` returns the EIP-55 checksummed form.
    """

    __slots__ = ()

    def __new__(cls, raw: bytes) -> Address:
        """Create an address from 20 bytes. Raises ValueError for any other length."""
        if len(raw) != ADDRESS_BYTES:
            raise ValueError(f"an address must have {ADDRESS_BYTES} bytes, not {len(raw)}")
        return super().__new__(cls, raw)

    @classmethod
    def parse(cls, text: str | Address | HasAddress) -> Address:
        """Parse a hexadecimal address.

        Args:
            text: A "0x"-prefixed string, an `Address` or a contract object. The EIP-55 checksum is verified
                unless the digits are all lowercase or all uppercase.

        Returns:
            The address.

        Raises:
            ValueError: The string is malformed or its checksum is invalid.
        """
        given: object = text.address if isinstance(text, HasAddress) else text
        if isinstance(given, Address):
            return given if type(given) is cls else cls(given)
        if not isinstance(given, str) or not given.startswith(("0x", "0X")):
            if isinstance(given, str) and strip_chain_prefix(given) != given:
                raise ChainPrefixError(
                    "the address has a chain prefix: make sure that it exists on this chain, and remove the prefix"
                )
            raise ValueError(f"an address must start with 0x, got {text!r}")
        address = _address_from_hex(given[2:])
        return address if cls is Address else cls(address)

    def __str__(self) -> str:
        return _to_checksum_address(bytes(self))

    def __repr__(self) -> str:
        return f"Address({self})"


class HasAddress:
    """An object that is accepted wherever an address is."""

    __slots__ = ()
    address: str

    def __bytes__(self) -> bytes:
        return bytes.fromhex(self.address[2:])


@lru_cache(ADDRESS_CACHE_SIZE)
def _address_from_hex(digits: str) -> Address:
    try:
        address = Address(bytes.fromhex(digits))
    except ValueError:
        # The text may be a private key in the wrong place.
        actual = f"{len(digits)} characters" if len(digits) != 2 * ADDRESS_BYTES else "another character"
        raise ValueError(
            f"an address must have 40 hexadecimal digits (20 bytes) after 0x, got {actual}"
        ) from None
    if digits not in (digits.lower(), digits.upper(), str(address)[2:]):
        raise ChecksumError(f"0x{digits} has an invalid checksum (EIP-55); copy it again")
    return address


@lru_cache(ADDRESS_CACHE_SIZE)
def _to_checksum_address(raw: bytes) -> str:
    digits = raw.hex()
    check = keccak(digits.encode("ascii")).hex()
    return "0x" + "".join(
        digit.upper() if int(nibble, 16) >= 8 else digit for digit, nibble in zip(digits, check, strict=False)
    )


ZERO_ADDRESS = Address(bytes(ADDRESS_BYTES))
"""The zero address, which contracts use to mean "not set"."""


def strip_chain_prefix(text: str) -> str:
    """Remove the chain's short name (ERC-3770) with which Safe's web app copies an address, as in `eth:0x…`."""
    prefix, _, address = text.partition(":")
    return address if prefix.replace("-", "").isalnum() and address.startswith("0x") else text


def to_address(value: object) -> Address:
    """Convert 20 bytes, a hex string or a contract object to an `Address`. Raises ValueError if it is invalid."""
    if isinstance(value, bytes) and len(value) == ADDRESS_BYTES:
        return Address(value)
    if isinstance(value, str):
        # A subclass that ignores letter case must not share a cache entry with a wrong checksum.
        return _parse_address_text(str.__str__(value))
    if isinstance(value, HasAddress):
        return Address(bytes(value))
    raise ValueError(f"{value!r} is not an address")


@lru_cache(ADDRESS_CACHE_SIZE)
def _parse_address_text(text: str) -> Address:
    try:
        return Address.parse(text)
    except ChecksumError, ChainPrefixError:
        raise
    except ValueError:
        raise ValueError(f"{text!r} is not an address: expected 0x and 40 hexadecimal digits") from None


class OperatorSetId(tuple[Address, int]):
    """An operator set: its AVS and its number within that AVS (uint32)."""

    __slots__ = ()

    def __new__(cls, avs: Address, number: int) -> OperatorSetId:
        """Create an operator set ID. Raises ValueError unless `number` fits in a uint32."""
        if not 0 <= number < 2**32:
            raise ValueError(f"an operator set's number must fit in a uint32, got {number}")
        return super().__new__(cls, (avs, number))

    def __getnewargs__(self) -> tuple[Address, int]:
        """Return the constructor arguments for `pickle` and `copy`."""
        return self.avs, self.number

    @property
    def avs(self) -> Address:
        """The AVS's address."""
        return self[0]

    @property
    def number(self) -> int:
        """The operator set's number within its AVS."""
        return self[1]

    @property
    def key(self) -> bytes:
        """EigenLayer's 32-byte key: avs ‖ uint96(number)."""
        return bytes(self.avs) + self.number.to_bytes(WORD_BYTES - ADDRESS_BYTES, "big")

    def __str__(self) -> str:
        return f"{self.avs}/{self.number}"


def format_addresses(addresses: Iterable[Address]) -> str:
    """Return the addresses in checksummed form, separated by commas."""
    return ", ".join(map(str, addresses))


class CurveType(IntEnum):
    """The curve of an operator set's keys, numbered as EigenLayer's `CurveType`."""

    NONE = 0
    ECDSA = 1
    BN254 = 2


class ReleaseId(NamedTuple):
    """Identifies a release by its creator's address and its digest, both taken from the on-chain workflow."""

    creator: Address
    digest: bytes
