import assert from "node:assert/strict";
import { test } from "node:test";
import {
  concat,
  decodeAbiParameters,
  encodeAbiParameters,
  type Hex,
  parseAbiParameters,
  size,
  slice,
  toHex,
} from "viem";
import { signedWeights } from "../src/certificates.js";
import { decodeProof, keyId, StreamError, verifyProof } from "../src/index.js";
import { encodeProof, messageHash } from "../src/proofs.js";
import { rootOfLeaves, rootOfPath } from "../src/tree.js";
import { cases, find, sourceOf, tables, trees } from "./vectors.js";

test("trees have the vectors' IDs and roots", () => {
  for (const { root, values } of trees) {
    const leaves = values.map((row) => ({ ...row, value: BigInt(row.value), confidence: BigInt(row.confidence) }));
    assert.equal(rootOfLeaves(leaves.reverse()), root);
    for (const leaf of leaves) assert.deepEqual([keyId(leaf.key), rootOfPath(leaf, leaf.path)], [leaf.id, root]);
  }
});

test("an ID is the same key with and without 0x", () => {
  const bare = "ab".repeat(32);
  assert.deepEqual([keyId(bare), keyId(`0x${bare}`)], [`0x${bare}`, `0x${bare}`]);
  for (const upper of [bare.toUpperCase(), `0x${bare.toUpperCase()}`, `0x${bare}`.toUpperCase()]) {
    assert.equal(keyId(upper), `0x${bare}`);
  }
  assert.notEqual(keyId("btc/usd"), keyId("BTC/USD"));
});

for (const vector of cases) {
  test(`vector: ${vector.name}`, () => {
    const [proof, source, table] = [
      decodeProof(vector.proof, vector.curve),
      sourceOf(vector.curve),
      tables[vector.curve],
    ];
    assert.deepEqual(
      [proof.tag, encodeProof(proof), messageHash(proof, source)],
      [vector.format, vector.proof, vector.message_hash],
    );
    assert.deepEqual(signedWeights(proof.header.certificate, table), [BigInt(vector.signed_stake)]);
    if (vector.has_quorum) verifyProof(proof, source, table);
    else assert.throws(() => verifyProof(proof, source, table), { code: "too_little_stake" });
  });
}

for (const curve of ["bn254", "ecdsa"] as const) {
  const [data, source, table] = [find(curve, 4, 3).proof, sourceOf(curve), tables[curve]];

  test(`${curve}: a change to any word is rejected, or does not change the proof`, () => {
    for (let offset = 0; offset < size(data); offset += 32) {
      const word = toHex(BigInt(slice(data, offset, offset + 32)) ^ 1n, { size: 32 });
      const changed = `${data.slice(0, 2 + 2 * offset)}${word.slice(2)}${data.slice(66 + 2 * offset)}` as Hex;
      try {
        const proof = decodeProof(changed, curve);
        verifyProof(proof, source, table);
        // A shorter list of entries is still a valid proof.
        const original = decodeProof(data, curve);
        assert.deepEqual(proof, { ...original, entries: original.entries.slice(0, proof.entries.length) });
      } catch (error) {
        if (!(error instanceof StreamError)) throw error;
      }
    }
  });

  test(`${curve}: a proof of another stream or table is rejected`, () => {
    const proof = decodeProof(data, curve);
    const others = [
      { chainId: 1 },
      { workflow: "x" },
      { phaseIndex: 1 },
      { operatorSetId: 2 },
      { creator: source.avs },
    ];
    for (const other of [...others, { payload: "0x" as Hex }]) {
      assert.throws(() => verifyProof(proof, { ...source, ...other }, table), { code: "other_stream" });
    }
    assert.throws(() => verifyProof(proof, source, { ...table, referenceTimestamp: 1 }), { code: "bad_table" });
    assert.throws(() => verifyProof(proof, { ...source, threshold: 0 }, table), RangeError);
  });
}

test("bn254: a minority cannot hide its non-signers", () => {
  const { certificate } = decodeProof(find("bn254", 4, 2).proof, "bn254").header;
  const withoutWitnesses = concat([slice(certificate, 0, 10 * 32), toHex(0, { size: 32 })]);
  assert.throws(() => signedWeights(withoutWitnesses, tables.bn254), /did not make this signature/);
});

test("ecdsa: a signer does not count twice", () => {
  const abi = parseAbiParameters("(uint32, bytes32, bytes)");
  const [[time, hash, signatures]] = decodeAbiParameters(
    abi,
    decodeProof(find("ecdsa", 4, 2).proof, "ecdsa").header.certificate,
  );
  const repeated = encodeAbiParameters(abi, [[time, hash, concat([signatures, slice(signatures, 65)])]]);
  assert.throws(() => signedWeights(repeated, tables.ecdsa), /ascending order/);
});
