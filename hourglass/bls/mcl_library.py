"""Loads the mcl library for alt_bn128 and provides its field elements and short functions.

WARNING: the `mclbn256` wheel initialises the library for a different curve (CurveFp254BNb), whose signatures the
contracts cannot verify. Importing this module re-initialises the library for alt_bn128.
"""

import ctypes
import sys
from ctypes import c_size_t, c_void_p
from typing import Any

try:
    from mclbn256 import mclbn256
except OSError as error:
    # The wheel unpacks its library into the temporary folder, which may be read-only or mounted noexec.
    raise ImportError(str(error)) from error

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
    # glibc would keep the freed memory in the process.
    if sys.platform == "linux" and (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is not None:
        trim(ctypes.c_size_t(0))
    return library


LIBRARY = _load_library()
"""The mcl library, initialised once under the import lock. Re-initialising would corrupt other threads' work."""


def _bind_short_function(name: str, *parameters: Any) -> Any:
    """Return a library function that keeps the GIL, for calls that take only microseconds.

    A thread that releases the GIL can wait 5 ms to get it back from a busy event loop.
    """
    return ctypes.PYFUNCTYPE(ctypes.c_int, *parameters)((name, LIBRARY))


add_g1 = _bind_short_function("mclBnG1_add", c_void_p, c_void_p, c_void_p)
add_g2 = _bind_short_function("mclBnG2_add", c_void_p, c_void_p, c_void_p)
normalize_g1 = _bind_short_function("mclBnG1_normalize", c_void_p, c_void_p)
normalize_g2 = _bind_short_function("mclBnG2_normalize", c_void_p, c_void_p)
map_to_g1 = _bind_short_function("mclBnFp_mapToG1", c_void_p, c_void_p)
set_scalar = _bind_short_function("mclBnFr_setLittleEndianMod", c_void_p, c_void_p, c_size_t)
_set_integer = _bind_short_function("mclBnFp_setInt32", c_void_p, ctypes.c_int)
_square_root = _bind_short_function("mclBnFp_squareRoot", c_void_p, c_void_p)


def _stored_form(small_integer: int) -> int:
    element = ctypes.create_string_buffer(FP_BYTES)
    _set_integer(element, small_integer)
    return int.from_bytes(element.raw, "little")


MONTGOMERY_FACTOR = _stored_form(1)
"""The factor by which mcl multiplies the field elements that it stores."""
MODULUS = MONTGOMERY_FACTOR + _stored_form(-1)
"""The prime of the library's field. The stored forms of an element and its negation add up to that prime."""
MONTGOMERY_INVERSE = pow(MONTGOMERY_FACTOR, -1, MODULUS)


def encode_element(number: int) -> bytes:
    """Return a field element as mcl stores it. This is not constant-time, so the number must be public."""
    return (number * MONTGOMERY_FACTOR % MODULUS).to_bytes(FP_BYTES, "little")


def decode_element(struct: bytes, index: int = 0) -> int:
    """Return the field element at this index of one of mcl's structs."""
    stored = int.from_bytes(struct[index * FP_BYTES : (index + 1) * FP_BYTES], "little")
    return stored * MONTGOMERY_INVERSE % MODULUS


def square_root(number: int) -> int | None:
    """Return the same field square root that the contracts compute, or None if the number is not a square."""
    root = ctypes.create_string_buffer(FP_BYTES)
    return None if _square_root(root, encode_element(number)) else decode_element(root.raw)
