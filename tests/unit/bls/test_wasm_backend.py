"""What only the WebAssembly backend has: a file to find, a fixed memory, and a pool of instances."""

import json
import sys
from pathlib import Path

import pytest
from support.nodes.bls_backends import WASM

from hourglass.bls import mcl_wasm
from hourglass.bls.curve import G1_GENERATOR, G2_GENERATOR, SUBGROUP_ORDER
from hourglass.bls.mcl_wasm import BUFFER_BYTES, MAX_OPERANDS
from hourglass.bls.selection import select_backend
from hourglass.common import mcl_wasm_package
from hourglass.common.mcl_wasm_package import MODULE_FILE, PACKAGE, find_module, read_module

ROOT = Path(__file__).parents[3]
SCRIPT = (ROOT / MODULE_FILE).read_bytes()
DAMAGED = {
    "empty": b"",
    "truncated": SCRIPT[:-1],
    "extended": SCRIPT + bytes(1 << 20),
    "changed": SCRIPT[:9_000] + SCRIPT[9_000:9_100].swapcase() + SCRIPT[9_100:],
}


def test_clone_and_devkit_image_install_the_pinned_version() -> None:
    locked = json.loads((ROOT / "package-lock.json").read_bytes())["packages"]["node_modules/mcl-wasm"]
    assert f"mcl-wasm@{locked['version']}" == PACKAGE
    assert PACKAGE in (ROOT / "deploy/devkit/Dockerfile").read_text("utf-8")


@pytest.mark.parametrize("damage", [*DAMAGED, "missing", "a folder"])
def test_damaged_file_is_named_and_never_run(
    damage: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / MODULE_FILE
    (path if damage == "a folder" else path.parent).mkdir(parents=True)
    if damage in DAMAGED:
        path.write_bytes(DAMAGED[damage])
    monkeypatch.setitem(sys.modules, "hourglass.bls.mcl", None)
    monkeypatch.setattr(mcl_wasm_package, "search_prefixes", lambda: (tmp_path,))
    selection = select_backend.__wrapped__()
    assert selection.backend.name == "py_ecc"
    assert str(path) in selection.failures

    monkeypatch.setattr(mcl_wasm_package, "search_prefixes", lambda: (tmp_path, ROOT))
    assert find_module() == read_module(ROOT / MODULE_FILE), "an intact copy is still found"


def test_library_that_computes_wrongly_fails_the_self_test(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mcl_wasm, "WasmLibrary", lambda _: WASM._library)
    monkeypatch.setattr(mcl_wasm, "MONTGOMERY_FACTOR", 1)
    with pytest.raises(ImportError, match="self-test"):
        mcl_wasm.MclWasmBackend()


@pytest.mark.parametrize("group", ["g1", "g2"])
def test_inputs_larger_than_the_buffers_are_split(group: str) -> None:
    add, combine = getattr(WASM, f"{group}_sum"), getattr(WASM, f"{group}_linear_combination")
    generator = G1_GENERATOR if group == "g1" else G2_GENERATOR
    points = [generator]
    while len(points) <= MAX_OPERANDS:
        points.append(add([points[-1], generator]))
    factors = range(1, len(points) + 1)
    scalars = [pow(3, factor, SUBGROUP_ORDER) for factor in factors]
    total = sum(factor * scalar for factor, scalar in zip(factors, scalars, strict=True)) % SUBGROUP_ORDER
    assert add(points) == combine([generator], [sum(factors)])
    assert combine(points, scalars) == combine([generator], [total])
    with pytest.raises(ValueError, match="scalar for each"):
        combine(points, scalars[1:])


def test_pairings_cancel_across_batches() -> None:
    opposite = -WASM.g1_linear_combination([G1_GENERATOR], [MAX_OPERANDS])
    assert WASM.pairing_is_one([(G1_GENERATOR, G2_GENERATOR)] * MAX_OPERANDS + [(opposite, G2_GENERATOR)])


@pytest.mark.parametrize("position", [0, 2, 4])
def test_false_pairing_in_any_batch_is_noticed(position: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mcl_wasm, "MAX_OPERANDS", 2)
    pairs = [(G1_GENERATOR, G2_GENERATOR), (-G1_GENERATOR, G2_GENERATOR)] * 3
    pairs[position] = pairs[position + 1]
    assert not WASM.pairing_is_one(pairs)


def test_content_that_does_not_fit_a_buffer_is_rejected() -> None:
    with pytest.raises(ValueError):
        WASM._library.run("g1_sum", 1, g1=bytes(BUFFER_BYTES["g1"] + 1))
    assert WASM.g1_sum([G1_GENERATOR]) == G1_GENERATOR


def test_secret_key_is_erased_from_the_buffer() -> None:
    WASM.sign(bytes(32), SUBGROUP_ORDER - 2)
    assert not any(WASM._library._idle[-1]._buffers["scalars"])
