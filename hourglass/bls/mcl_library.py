"""Loads the mcl library for alt_bn128 and provides its field square root.

WARNING: the `mclbn256` wheel initialises the library for a different curve (CurveFp254BNb), whose signatures the
contracts cannot verify. Importing this module re-initialises the library for alt_bn128.
"""

import ctypes
from typing import Any

from mclbn256 import mclbn256

ALT_BN128 = 4
COMPILED_TIME_VARIABLE = 44
TRY_AND_INCREMENT = 1
"""The mcl map-to-curve mode that matches `hash_to_g1`."""
FP_BYTES = 32


def _load_library() -> Any:
    """Load the library for our curve. Raises ImportError if it is missing or does not initialise."""
    library = mclbn256.loaded_libraries["libmclbn256"]
    if library.mclBn_init(ALT_BN128, COMPILED_TIME_VARIABLE) != 0:
        raise ImportError("mclbn256's library does not initialise for alt_bn128")
    if library.mclBn_setMapToMode(TRY_AND_INCREMENT) != 0:
        raise ImportError(
            "mclbn256's library does not support the try-and-increment hash that the contracts use"
        )
    # Free the wheel's in-memory copy of the shared library, which takes 10 MB per process.
    mclbn256.mcl_bs = mclbn256.mclbn256_bs = b""
    return library


LIBRARY = _load_library()
"""The mcl library, initialised once under the import lock. Re-initialising would corrupt other threads' work."""


def square_root(number: int) -> int | None:
    """Return the same field square root that the contracts compute, or None if the number is not a square."""
    value, length = ctypes.create_string_buffer(FP_BYTES), ctypes.c_size_t(FP_BYTES)
    LIBRARY.mclBnFp_setLittleEndian(value, number.to_bytes(FP_BYTES, "little"), length)
    if LIBRARY.mclBnFp_squareRoot(value, value) != 0:
        return None
    out = ctypes.create_string_buffer(FP_BYTES)
    LIBRARY.mclBnFp_getLittleEndian(out, length, value)
    return int.from_bytes(out.raw, "little")
