"""Which backend is loaded, and its use by several threads."""

import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.nodes.bls_backends import MCL_BUILDS, needs_native

from hourglass.bls.curve import G1_GENERATOR, Backend
from hourglass.bls.selection import select_backend
from hourglass.bls.signatures import default_backend


@needs_native
def test_mcl_is_the_default_where_its_wheel_is() -> None:
    assert default_backend().name == "mcl"


def test_without_mcl_the_reference_steps_in(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "hourglass.bls.mcl", None)
    monkeypatch.setitem(sys.modules, "hourglass.bls.mcl_wasm", None)
    assert select_backend.__wrapped__().backend.name == "py_ecc"


def test_several_threads_compute_on_one_backend_as_one_does() -> None:
    for backend in MCL_BUILDS:

        def work(scalar: int, backend: Backend = backend) -> list[object]:
            point = backend.g1_linear_combination([G1_GENERATOR], [scalar])
            return [backend.g1_sum([point] * count) for count in range(1, 30)]

        with ThreadPoolExecutor(4) as pool:
            assert list(pool.map(work, range(1, 41))) == [work(scalar) for scalar in range(1, 41)]
