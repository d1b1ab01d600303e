"""The BN254 backend for platforms without the native library: mcl's WebAssembly build, under wasmtime."""

import ctypes
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from hourglass.bls.curve import (
    COORDINATE_BYTES,
    FIELD_MODULUS,
    G1_IDENTITY,
    G2_IDENTITY,
    G1Point,
    G2Point,
    run_self_test,
)
from hourglass.common.mcl_wasm_package import find_module

try:
    import wasmtime
except ModuleNotFoundError as error:
    raise ImportError(f"wasmtime is not installed. Run `{sys.executable} -m pip install wasmtime`") from error
except (OSError, RuntimeError) as error:
    # wasmtime installs on any platform, but has a library only for x86-64 and arm64.
    raise ImportError(f"wasmtime does not load: {error}") from error

ALT_BN128 = 4
COMPILED_TIME_VARIABLE = 46
TRY_AND_INCREMENT = 1
"""The mcl map-to-curve mode that matches `hash_to_g1`."""
MEMORY_PAGES = 128
"""The fixed size of an instance's memory, in pages of 64 KiB. It holds mcl's stack, its tables and the buffers."""
MONTGOMERY_FACTOR = 2**256 % FIELD_MODULUS
"""The factor by which mcl multiplies the field elements that it stores."""
MONTGOMERY_INVERSE = pow(MONTGOMERY_FACTOR, -1, FIELD_MODULUS)
GT_ONE = [1] + 11 * [0]
FP_BYTES = 48
"""The size of a field element. The build also supports 384-bit curves, so BN254 leaves the last 16 bytes unused."""
SCALAR_BYTES = 32
G1_STRUCT = 3 * FP_BYTES
G2_STRUCT = 6 * FP_BYTES
GT_STRUCT = 12 * FP_BYTES
MAX_OPERANDS = 1_024
"""The capacity of the buffers. Callers split longer inputs."""
BUFFER_BYTES = {
    "g1": MAX_OPERANDS * G1_STRUCT,
    "g2": MAX_OPERANDS * G2_STRUCT,
    "scalars": MAX_OPERANDS * SCALAR_BYTES,
    "result": GT_STRUCT,
    "scratch": GT_STRUCT,
}


def _group_imports(group: int) -> str:
    return f"""
  (import "mcl" "mclBnG{group}_clear" (func $g{group}_clear (param i32)))
  (import "mcl" "mclBnG{group}_add" (func $g{group}_add (param i32 i32 i32)))
  (import "mcl" "mclBnG{group}_mulVec" (func $g{group}_mul_vec (param i32 i32 i32 i32)))
  (import "mcl" "mclBnG{group}_normalize" (func $g{group}_normalize (param i32 i32)))"""


def _group_operations(group: int, struct_bytes: int) -> str:
    return f"""
  (func (export "g{group}_sum") (param $count i32)
    (call $g{group}_clear (global.get $result))
    (loop $next
      (if (local.get $count) (then
        (local.set $count (i32.sub (local.get $count) (i32.const 1)))
        (call $g{group}_add (global.get $result) (global.get $result)
          (i32.add (global.get $g{group}) (i32.mul (local.get $count) (i32.const {struct_bytes}))))
        (br $next))))
    (call $g{group}_normalize (global.get $result) (global.get $result)))

  (func (export "g{group}_linear_combination") (param $count i32)
    (call $convert_scalars (local.get $count))
    (call $g{group}_mul_vec (global.get $result) (global.get $g{group}) (global.get $scalars) (local.get $count))
    (call $g{group}_normalize (global.get $result) (global.get $result)))"""


OPERATIONS_WAT = f"""
(module
  (import "buffers" "g1" (global $g1 i32))
  (import "buffers" "g2" (global $g2 i32))
  (import "buffers" "scalars" (global $scalars i32))
  (import "buffers" "result" (global $result i32))
  (import "buffers" "scratch" (global $scratch i32))
  (import "mcl" "mclBnFr_setLittleEndianMod" (func $set_scalar (param i32 i32 i32) (result i32)))
  (import "mcl" "mclBnFp_mapToG1" (func $map_to_g1 (param i32 i32) (result i32)))
  (import "mcl" "mclBnG1_mulCT" (func $g1_mul_secret (param i32 i32 i32)))
  (import "mcl" "mclBnG2_isValidOrder" (func $g2_is_valid_order (param i32) (result i32)))
  (import "mcl" "mclBn_millerLoopVec" (func $miller_loop_vec (param i32 i32 i32 i32)))
  (import "mcl" "mclBn_finalExp" (func $final_exp (param i32 i32)))
  (import "mcl" "mclBnGT_mul" (func $gt_mul (param i32 i32 i32)))
  {_group_imports(1)}
  {_group_imports(2)}
  {_group_operations(1, G1_STRUCT)}
  {_group_operations(2, G2_STRUCT)}

  ;; Converts little-endian integers to Montgomery form in place, so that Python does no arithmetic on secret keys.
  (func $convert_scalars (param $count i32) (local $scalar i32)
    (loop $next
      (if (local.get $count) (then
        (local.set $count (i32.sub (local.get $count) (i32.const 1)))
        (local.set $scalar (i32.add (global.get $scalars) (i32.mul (local.get $count) (i32.const {SCALAR_BYTES}))))
        (if (call $set_scalar (local.get $scalar) (local.get $scalar) (i32.const {SCALAR_BYTES})) (then unreachable))
        (br $next)))))

  ;; `g1` holds the digest as a field element.
  (func (export "sign") (param i32)
    (call $convert_scalars (i32.const 1))
    (if (call $map_to_g1 (global.get $scratch) (global.get $g1)) (then unreachable))
    (call $g1_mul_secret (global.get $result) (global.get $scratch) (global.get $scalars))
    (call $g1_normalize (global.get $result) (global.get $result)))

  ;; Returns the point if it is in the subgroup, and otherwise the identity.
  (func (export "g2_keep_if_in_subgroup") (param i32)
    (if (call $g2_is_valid_order (global.get $g2))
      (then (call $g2_normalize (global.get $result) (global.get $g2)))
      (else (call $g2_clear (global.get $result)))))

  ;; Multiplies `result` by the pairings of the points.
  (func (export "multiply_pairings") (param $count i32)
    (call $miller_loop_vec (global.get $scratch) (global.get $g1) (global.get $g2) (local.get $count))
    (call $final_exp (global.get $scratch) (global.get $scratch))
    (call $gt_mul (global.get $result) (global.get $result) (global.get $scratch))))
"""
"""A WebAssembly module that combines mcl's functions into whole operations.

A call from Python costs more than adding two points, and releases the GIL many times. A thread can wait 5 ms to get the
GIL back from a busy event loop. The loops therefore run in WebAssembly.

Each operation takes a count, reads that many operands from the buffers `g1`, `g2` and `scalars`, and writes `result`.
"""


class WasmLibrary:
    """The compiled library, which any number of threads and forked processes can use.

    An instance runs one operation at a time, so each concurrent call takes its own instance from a pool. A lock would
    stall the event loop behind a worker thread, and a forked process could inherit it in the locked state.
    The build can access nothing but its own memory.
    """

    def __init__(self, module: bytes) -> None:
        """Compile the module. Raises ImportError if the process may not, for example, make memory executable."""
        config = wasmtime.Config()
        # Both features start threads, which a forked process would lack.
        config.parallel_compilation = False
        config.macos_use_mach_ports = False
        try:
            self._engine = wasmtime.Engine(config)
            # The small module comes first, so that a process without executable memory fails quickly.
            self._operations = wasmtime.Module(self._engine, OPERATIONS_WAT)
            self._mcl = wasmtime.Module(self._engine, module)
            self._idle = [self._instantiate()]
        except (wasmtime.WasmtimeError, wasmtime.Trap) as error:
            raise ImportError(f"wasmtime cannot run the module: {' '.join(str(error).split())}") from error
        # Never free the library: wasmtime's destructors print tracebacks if they run late in the interpreter's exit.
        # An exit handler could instead free what a daemon thread is still using.
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(self))

    def run(self, operation: str, count: int, **buffers: bytes) -> bytes:
        """Fill the named buffers, run an operation on `count` operands, and return the `result` buffer."""
        try:
            instance = self._idle.pop()
        except IndexError:
            instance = self._instantiate()
        result = instance.run(operation, count, buffers)
        # An instance that raised is dropped, because a trap leaves its stack and heap in an unknown state.
        self._idle.append(instance)
        return result

    def _instantiate(self) -> _Instance:
        return _Instance(self._engine, self._mcl, self._operations)


class _Instance:
    """An initialised copy of mcl with its own memory."""

    def __init__(self, engine: wasmtime.Engine, mcl: wasmtime.Module, operations: wasmtime.Module) -> None:
        store = self._store = wasmtime.Store(engine)
        memory = wasmtime.Memory(store, wasmtime.MemoryType(wasmtime.Limits(MEMORY_PAGES, MEMORY_PAGES)))
        linker = wasmtime.Linker(engine)
        library = wasmtime.Instance(store, mcl, [memory])
        linker.define_instance(store, "mcl", library)
        exports: Any = library.exports(store)
        exports["__wasm_call_ctors"](store)
        if exports["mclBn_init"](store, ALT_BN128, COMPILED_TIME_VARIABLE) != 0:
            raise ImportError("the module does not initialise for alt_bn128")
        if exports["mclBn_setMapToMode"](store, TRY_AND_INCREMENT) != 0:
            raise ImportError("the module does not support the try-and-increment hash that the contracts use")
        self._buffers: dict[str, memoryview] = {}
        for name, size in BUFFER_BYTES.items():
            address = exports["malloc"](store, size)
            constant = wasmtime.GlobalType(wasmtime.ValType.i32(), mutable=False)
            linker.define(store, "buffers", name, wasmtime.Global(store, constant, address))
            # The view stays valid as long as the store, because a memory that cannot grow never moves.
            self._buffers[name] = memoryview(memory.get_buffer_ptr(store, size, address)).cast("B")
        self._operations: Any = linker.instantiate(store, operations).exports(store)

    def run(self, operation: str, count: int, buffers: Mapping[str, bytes]) -> bytes:
        for name, content in buffers.items():
            # The view raises ValueError if the content does not fit.
            self._buffers[name][: len(content)] = content
        self._operations[operation](self._store, count)
        # A scalar may be a secret key, which the caller may discard long before this instance.
        used = len(buffers.get("scalars", b""))
        self._buffers["scalars"][:used] = bytes(used)
        return bytes(self._buffers["result"])


class MclWasmBackend:
    """The WebAssembly backend. Points are (X, Y, Z) structs; Z is 1 if affine, and 0 for the identity."""

    name = "mcl-wasm"

    def __init__(self) -> None:
        """Find, compile and test the module, which takes about a second. Raises ImportError if a step fails."""
        self._library = WasmLibrary(find_module())
        run_self_test(self)

    def g1_sum(self, points: Sequence[G1Point]) -> G1Point:
        """Return the sum of G1 points."""
        if len(points) > MAX_OPERANDS:
            return self.g1_sum([self.g1_sum(batch) for batch in _batches(points)])
        return _unpack_g1(self._library.run("g1_sum", len(points), g1=_pack_g1(points)))

    def g2_sum(self, points: Sequence[G2Point]) -> G2Point:
        """Return the sum of G2 points."""
        if len(points) > MAX_OPERANDS:
            return self.g2_sum([self.g2_sum(batch) for batch in _batches(points)])
        return _unpack_g2(self._library.run("g2_sum", len(points), g2=_pack_g2(points)))

    def g1_linear_combination(self, points: Sequence[G1Point], scalars: Sequence[int]) -> G1Point:
        """Return Σ scalar · point in G1, using one multi-scalar multiplication per batch."""
        parts = [
            _unpack_g1(
                self._library.run("g1_linear_combination", len(batch), g1=_pack_g1(batch), scalars=packed)
            )
            for batch, packed in _batches_with_scalars(points, scalars)
        ]
        return parts[0] if len(parts) == 1 else self.g1_sum(parts)

    def g2_linear_combination(self, points: Sequence[G2Point], scalars: Sequence[int]) -> G2Point:
        """Return Σ scalar · point in G2, using one multi-scalar multiplication per batch."""
        parts = [
            _unpack_g2(
                self._library.run("g2_linear_combination", len(batch), g2=_pack_g2(batch), scalars=packed)
            )
            for batch, packed in _batches_with_scalars(points, scalars)
        ]
        return parts[0] if len(parts) == 1 else self.g2_sum(parts)

    def sign(self, digest: bytes, scalar: int) -> G1Point:
        """Sign the digest, using mcl's multiplication for secret scalars."""
        element = _pack_elements(int.from_bytes(digest, "big"))
        return _unpack_g1(self._library.run("sign", 1, g1=element, scalars=_pack_scalars([scalar])))

    def g2_in_subgroup(self, point: G2Point) -> bool:
        """Return True if the point is in the order-r subgroup."""
        return _unpack_g2(self._library.run("g2_keep_if_in_subgroup", 1, g2=_pack_g2([point]))) == point

    def pairing_is_one(self, pairs: Sequence[tuple[G1Point, G2Point]]) -> bool:
        """Return True if the product of the pairings is 1."""
        product = _pack_elements(*GT_ONE)
        # mcl's Miller loop does not expect the identity; its pairing with anything is 1.
        for batch in _batches([(a, b) for a, b in pairs if not (a.is_identity or b.is_identity)]):
            g1 = _pack_g1([a for a, _ in batch])
            g2 = _pack_g2([b for _, b in batch])
            product = self._library.run("multiply_pairings", len(batch), g1=g1, g2=g2, result=product)
        return _unpack_elements(product[:GT_STRUCT]) == GT_ONE


def _batches[Item](items: Sequence[Item]) -> Iterator[Sequence[Item]]:
    return (items[start : start + MAX_OPERANDS] for start in range(0, len(items), MAX_OPERANDS))


def _batches_with_scalars[Item](
    points: Sequence[Item], scalars: Sequence[int]
) -> Iterator[tuple[Sequence[Item], bytes]]:
    if len(points) != len(scalars):
        raise ValueError(f"expected a scalar for each of {len(points)} points, got {len(scalars)}")
    return zip(_batches(points), map(_pack_scalars, _batches(scalars)), strict=True)


def _pack_scalars(scalars: Sequence[int]) -> bytes:
    return b"".join(scalar.to_bytes(SCALAR_BYTES, "little") for scalar in scalars)


def _pack_elements(*numbers: int) -> bytes:
    """Return field elements as mcl stores them. This is not constant-time, so the numbers must be public."""
    return b"".join(
        [(number * MONTGOMERY_FACTOR % FIELD_MODULUS).to_bytes(FP_BYTES, "little") for number in numbers]
    )


def _pack_g1(points: Sequence[G1Point]) -> bytes:
    return b"".join(_pack_elements(point.x, point.y, not point.is_identity) for point in points)


def _pack_g2(points: Sequence[G2Point]) -> bytes:
    return b"".join(
        _pack_elements(
            point.x_real, point.x_imaginary, point.y_real, point.y_imaginary, not point.is_identity, 0
        )
        for point in points
    )


def _unpack_elements(struct: bytes) -> list[int]:
    stored = (struct[start : start + COORDINATE_BYTES] for start in range(0, len(struct), FP_BYTES))
    return [int.from_bytes(element, "little") * MONTGOMERY_INVERSE % FIELD_MODULUS for element in stored]


def _unpack_g1(result: bytes) -> G1Point:
    x, y, z = _unpack_elements(result[:G1_STRUCT])
    return G1Point(x, y) if z else G1_IDENTITY


def _unpack_g2(result: bytes) -> G2Point:
    x_real, x_imaginary, y_real, y_imaginary, *z = _unpack_elements(result[:G2_STRUCT])
    return G2Point(x_imaginary, x_real, y_imaginary, y_real) if any(z) else G2_IDENTITY
