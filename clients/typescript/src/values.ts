/** Turns an aggregator's JSON into a value. Everything is taken from the proof, or checked against it. */

import type { Hex } from "viem";
import { attempt, ensure } from "./errors.js";
import { decodeEnvelope, decodeProof, encodeProof, type Proof, type StreamSource } from "./proofs.js";
import { type KeyedValue, keyId, rootOfLeaves } from "./tree.js";

/** A value that a quorum signed together with its time. */
export interface StreamValue {
  /** The Unix timestamp at which the tick was due. */
  time: number;
  /** A lower bound on the number of values that the execution has produced. */
  count: number;
  /** The workflow's version. */
  version: number;
  /** The ABI-encoded value, or the Merkle root of a keyed stream. Decode an `int` with `hexToBigInt(…, { signed: true })`. */
  value: Hex;
  /** A keyed stream's values: the chosen keys that had a quorum, or all keys. */
  values: ReadonlyMap<string, KeyedValue>;
  /** The proof for a feed contract. For a keyed stream, it covers only chosen keys. */
  proof: Hex;
}

const MAX_KEYS = 2_000;

/** Parses a response. The result is authentic once `proof` has been verified. */
export function parseValue(
  json: string,
  source: StreamSource,
  keys: readonly string[] | undefined,
): { proof: Proof; value: StreamValue } {
  return attempt("malformed", "The aggregator's response is not a stream value.", () => {
    const fields = JSON.parse(json);
    const decoded = decodeProof(fields.proof, source.curve);
    const { time, count, version, value } = decoded.header;
    // Drop entries that nobody asked for: the reader would pay gas for them.
    const chosen = [...new Set(keys)].flatMap((key) => {
      const wanted = keyId(key);
      const entry = decoded.entries.find(({ id }) => id === wanted);
      return entry ? [{ key, entry }] : [];
    });
    const proof = { ...decoded, entries: chosen.map(({ entry }) => entry) };
    const values =
      proof.tag === 4 && !keys
        ? parseAllValues(fields.values, value)
        : new Map(chosen.map(({ key, entry }) => [key, { value: entry.value, confidence: entry.confidence }]));
    return {
      proof,
      value: { time: Number(time), count, version, value, values: withJson(values), proof: encodeProof(proof) },
    };
  });
}

/** Returns a value whose proof covers only some of its chosen keys, so that a transaction pays for no others. */
export function selectKeys(value: StreamValue, keys: readonly string[]): StreamValue {
  const proof = decodeEnvelope(value.proof);
  const entries = keys.map((key) => {
    const entry = proof.entries.find(({ id }) => id === keyId(key));
    ensure(entry, "unavailable", `The proof does not cover ${key}: it was not in \`keys\`, or had no quorum.`);
    return entry;
  });
  const values = new Map([...value.values].filter(([key]) => keys.includes(key)));
  return { ...value, values: withJson(values), proof: encodeProof({ ...proof, entries }) };
}

/** Makes `JSON.stringify` write the values as the HTTP API does. It would otherwise write a Map as `{}`. */
function withJson(values: Map<string, KeyedValue>): ReadonlyMap<string, KeyedValue> {
  const toJSON = () =>
    Object.fromEntries(
      [...values].map(([key, one]) => [key, { value: `${one.value}`, confidence: `${one.confidence}` }]),
    );
  return Object.defineProperty(values, "toJSON", { value: toJSON });
}

function parseAllValues(listed: Record<string, { value: string; confidence: string }>, root: Hex) {
  const entries = Object.entries(listed);
  ensure(entries.length <= MAX_KEYS, "malformed", `The response lists more than ${MAX_KEYS} keys.`);
  const values = new Map(
    entries.map(([key, one]) => [key, { value: BigInt(one.value), confidence: BigInt(one.confidence) }]),
  );
  const leaves = [...values].map(([key, value]) => ({ id: keyId(key), ...value }));
  ensure(rootOfLeaves(leaves) === root, "not_in_tree", "The listed values do not have the signed root.");
  return values;
}
