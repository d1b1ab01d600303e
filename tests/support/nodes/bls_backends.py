"""The BN254 backends that tests compare. Importing this module compiles the WebAssembly build, once per process."""

import platform
import sys

import pytest

from hourglass.bls.curve import Backend
from hourglass.bls.mcl_wasm import MclWasmBackend
from hourglass.bls.reference import ReferenceBackend
from hourglass.bls.signatures import default_backend

HAS_NATIVE_WHEEL = platform.machine() == "x86_64" or sys.platform != "linux"
MCL = default_backend()
"""The fastest build of mcl on this platform."""
WASM = MCL if isinstance(MCL, MclWasmBackend) else MclWasmBackend()
REFERENCE = ReferenceBackend()
MCL_BUILDS: list[Backend] = [MCL] if MCL is WASM else [MCL, WASM]
BACKENDS = [*MCL_BUILDS, REFERENCE]

needs_native = pytest.mark.skipif(not HAS_NATIVE_WHEEL, reason="mclbn256 has no wheel for this platform")
