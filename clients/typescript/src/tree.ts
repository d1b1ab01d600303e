/** The Merkle tree of a keyed stream's tick. */

import { concat, encodePacked, type Hex, keccak256, stringToBytes } from "viem";

/** One key's value. At least half of the reporting stake saw a value within `value ± confidence`. */
export interface KeyedValue {
  value: bigint;
  confidence: bigint;
}

export interface Leaf extends KeyedValue {
  id: Hex;
}

const ID = /^(0x)?[0-9a-f]{64}$/i;

/** Returns the ID by which contracts know a key. 64 hex digits, with or without `0x`, are an ID. */
export function keyId(key: string): Hex {
  return ID.test(key) ? `0x${key.slice(-64).toLowerCase()}` : keccak256(stringToBytes(key));
}

/** Returns a key in the spelling that earlier aggregators also accept. A name keeps its case. */
export function lowerCaseId(key: string): string {
  return ID.test(key) ? key.toLowerCase() : key;
}

/** Returns the root to which a leaf's path leads. */
export function rootOfPath(leaf: Leaf, path: readonly Hex[]): Hex {
  return path.reduce(hashPair, hashLeaf(leaf));
}

/** Returns the root of all leaves, given in any order, or undefined if there are none. */
export function rootOfLeaves(leaves: readonly Leaf[]): Hex | undefined {
  let level = [...leaves].sort((a, b) => (a.id < b.id ? -1 : 1)).map(hashLeaf);
  while (level.length > 1) {
    level = level.flatMap((node, index, nodes) => {
      const sibling = nodes[index + 1];
      return index % 2 ? [] : [sibling ? hashPair(node, sibling) : node];
    });
  }
  return level[0];
}

function hashLeaf({ id, value, confidence }: Leaf): Hex {
  return keccak256(encodePacked(["uint8", "bytes32", "int64", "uint64"], [0, id, value, confidence]));
}

function hashPair(a: Hex, b: Hex): Hex {
  return keccak256(concat(a < b ? ["0x01", a, b] : ["0x01", b, a]));
}
