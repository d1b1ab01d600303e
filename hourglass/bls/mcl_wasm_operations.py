"""A WebAssembly module that combines mcl's functions into whole operations, and the layout of their data.

A call from Python costs more than adding two points, and releases the GIL many times. A thread can wait 5 ms to get the
GIL back from a busy event loop. The loops therefore run in WebAssembly.

Each operation takes a count, reads that many operands from the buffers `g1`, `g2` and `scalars`, and writes `result`.
"""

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
