"""Selects the fastest BN254 backend that loads: native mcl, then mcl's WebAssembly build, then py_ecc."""

from dataclasses import dataclass
from functools import cache

from hourglass.bls.curve import (
    Backend,
)


@dataclass(frozen=True, slots=True)
class Selection:
    """The selected backend."""

    backend: Backend
    failures: str
    """A sentence for each faster backend, which explains why that backend did not load."""


@cache
def select_backend() -> Selection:
    """Load the backend, once per process. This never downloads anything."""
    failures: list[str] = []
    for package, load in (("mclbn256", _load_native), ("mcl-wasm", load_wasm)):
        try:
            return Selection(load(), " ".join(failures))
        except ImportError as error:
            failures.append(f"{package} does not load: {error}.")
    from hourglass.bls.reference import ReferenceBackend

    return Selection(ReferenceBackend(), " ".join(failures))


def _load_native() -> Backend:
    from hourglass.bls.mcl import MclBackend

    return MclBackend()


def load_wasm() -> Backend:
    """Return the WebAssembly backend. Raises ImportError if it does not load."""
    from hourglass.bls.mcl_wasm import MclWasmBackend

    return MclWasmBackend()
