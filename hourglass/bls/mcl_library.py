"""Loads the mcl library for alt_bn128, and provides its field square root.

WARNING: the wheel `mclbn256` initialises its library for another curve (CurveFp254BNb), whose signatures nobody else
can verify. Importing this module re-initialises it.
"""

import ctypes
from typing import Any

from mclbn256 import mclbn256

ALT_BN128 = 4
COMPILED_TIME_VARIABLE = 44
TRY_AND_INCREMENT = 1
"""The library's way from a number to a point that is `hash_to_g1`'s."""
FP_BYTES = 32


def _load() -> Any:
    """Load the library for our curve. Raises ImportError if it is missing or does not initialise."""
    library = mclbn256.loaded_libraries["libmclbn256"]
    if library.mclBn_init(ALT_BN128, COMPILED_TIME_VARIABLE) != 0:
        raise ImportError("mclbn256's library does not initialise for alt_bn128")
    if library.mclBn_setMapToMode(TRY_AND_INCREMENT) != 0:
        raise ImportError("mclbn256's library does not hash as the contracts do")
    # The wheel keeps the bytes of what it has loaded: 10 MB in each process.
    mclbn256.mcl_bs = mclbn256.mclbn256_bs = b""
    return library


LIBRARY = _load()
"""Initialised once, under the import lock: a second initialisation would change constants while other threads
compute."""


def square_root(number: int) -> int | None:
    """The number's root in the field, by the power that the contracts take; None if it has none."""
    value, length = ctypes.create_string_buffer(FP_BYTES), ctypes.c_size_t(FP_BYTES)
    LIBRARY.mclBnFp_setLittleEndian(value, number.to_bytes(FP_BYTES, "little"), length)
    if LIBRARY.mclBnFp_squareRoot(value, value) != 0:
        return None
    out = ctypes.create_string_buffer(FP_BYTES)
    LIBRARY.mclBnFp_getLittleEndian(out, length, value)
    return int.from_bytes(out.raw, "little")
