"""Ids and units, each with its own type so that they can't be mixed up."""

from functools import lru_cache
from typing import NewType

from hourglass.common.keccak import keccak

ADDRESS_BYTES = 20
WORD_BYTES = 32
MAX_SPELLED = 4_096
"""Cached address texts: each needs a hash, and a node writes few addresses very often."""

ChainId = NewType("ChainId", int)
WorkflowId = NewType("WorkflowId", bytes)
"""32 bytes: keccak256(abi.encode(chainId, stateMachine, creator, keccak256(name), version))."""
ExecutionId = NewType("ExecutionId", bytes)
"""32 bytes, assigned by the contract when an execution starts."""
PhaseIndex = NewType("PhaseIndex", int)
Attempt = NewType("Attempt", int)
"""Counts from 1."""
Tick = NewType("Tick", int)
"""0 is the whole phase; ticks of a CONTINUOUS phase count from 1."""
Round = NewType("Round", int)
"""0 where honest operators compute the same bytes; counts proposals otherwise."""
ReferenceTimestamp = NewType("ReferenceTimestamp", int)
"""Unix seconds. Identifies a table of an operator set."""
ChainTime = NewType("ChainTime", int)
"""Unix seconds by block timestamp: the only clock for deadlines."""
BlockNumber = NewType("BlockNumber", int)
SETTLED_DEPTH = 64
"""The least depth from which blocks are read by number. `block_time.SETTLED` gives more on fast chains."""
BasisPoints = NewType("BasisPoints", int)
"""Hundredths of a per cent of stake, 0 to 10,000."""
StakeWeight = NewType("StakeWeight", int)
"""An operator's weight in EigenLayer's operator tables, uint256."""
InputsHash = NewType("InputsHash", bytes)
MessageHash = NewType("MessageHash", bytes)
"""32 bytes: what a certificate is about. Operators sign the digest, not this."""
Digest = NewType("Digest", bytes)
"""32 bytes: what an operator's BLS key signs."""
TxHash = NewType("TxHash", bytes)


class ChecksumError(ValueError):
    """An address whose capital letters are not its own (EIP-55): a digit is wrong."""


class Address(bytes):
    """An EVM address as its 20 bytes, so that different spellings are equal.

    `str()` gives the EIP-55 checksummed form.
    """

    __slots__ = ()

    def __new__(cls, raw: bytes) -> "Address":
        """An address from its 20 bytes. Raises ValueError for another length."""
        if len(raw) != ADDRESS_BYTES:
            raise ValueError(f"an address has {ADDRESS_BYTES} bytes, not {len(raw)}")
        return super().__new__(cls, raw)

    @classmethod
    def parse(cls, text: "str | Address") -> "Address":
        """An address from hexadecimal with 0x; another Address is returned as it is. Raises ValueError, also for a
        wrong checksum (EIP-55).

        All lower-case or all upper-case text has no checksum.
        """
        if isinstance(text, cls):
            return text
        if not isinstance(text, str) or not text.startswith(("0x", "0X")):
            raise ValueError(f"an address starts with 0x: {text!r}")
        return _from_digits(text[2:])

    def __str__(self) -> str:
        return _checksummed(bytes(self))

    def __repr__(self) -> str:
        return f"Address({self})"


@lru_cache(MAX_SPELLED)
def _from_digits(digits: str) -> Address:
    address = Address(bytes.fromhex(digits))
    if digits not in (digits.lower(), digits.upper(), str(address)[2:]):
        raise ChecksumError(f"0x{digits} has an invalid checksum (EIP-55); copy it again")
    return address


@lru_cache(MAX_SPELLED)
def _checksummed(raw: bytes) -> str:
    digits = raw.hex()
    check = keccak(digits.encode("ascii")).hex()
    return "0x" + "".join(
        digit.upper() if int(nibble, 16) >= 8 else digit for digit, nibble in zip(digits, check, strict=False)
    )


ZERO_ADDRESS = Address(bytes(ADDRESS_BYTES))
"""What contracts have in place of an address that is not set."""


def address_in(value: object) -> Address:
    """An address from its 20 bytes or its text. Raises ValueError, also for a wrong checksum (EIP-55)."""
    if isinstance(value, bytes) and len(value) == ADDRESS_BYTES:
        return Address(value)
    if isinstance(value, str):
        return _written(value)
    raise ValueError(f"{value!r} is not an address")


@lru_cache(MAX_SPELLED)
def _written(text: str) -> Address:
    try:
        return Address.parse(text)
    except ChecksumError:
        raise
    except ValueError:
        raise ValueError(f"{text!r} is not an address: expected 0x and 40 hexadecimal digits") from None


class OperatorSetId(tuple[Address, int]):
    """An operator set: its AVS and its number within that AVS (uint32)."""

    __slots__ = ()

    def __new__(cls, avs: Address, number: int) -> "OperatorSetId":
        """Raises ValueError unless `number` is a uint32."""
        if not 0 <= number < 2**32:
            raise ValueError(f"an operator set's number is a uint32: {number}")
        return super().__new__(cls, (avs, number))

    def __getnewargs__(self) -> tuple[Address, int]:
        """The arguments with which `pickle` and `copy` make it again."""
        return self.avs, self.number

    @property
    def avs(self) -> Address:
        """The AVS's address."""
        return self[0]

    @property
    def number(self) -> int:
        """The number within the AVS."""
        return self[1]

    @property
    def key(self) -> bytes:
        """EigenLayer's 32-byte key: avs ‖ uint96(number)."""
        return bytes(self.avs) + self.number.to_bytes(WORD_BYTES - ADDRESS_BYTES, "big")

    def __str__(self) -> str:
        return f"{self.avs}/{self.number}"
