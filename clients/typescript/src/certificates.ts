/** Checks certificates as EigenLayer's BN254 and ECDSA verifiers do. */

import { bn254 } from "@noble/curves/bn254.js";
import { secp256k1 } from "@noble/curves/secp256k1.js";
import {
  type Address,
  concat,
  decodeAbiParameters,
  encodeAbiParameters,
  type Hex,
  hexToBytes,
  keccak256,
  parseAbiParameters,
  size,
  slice,
  stringToBytes,
  toHex,
} from "viem";
import { attempt, ensure } from "./errors.js";

export type Curve = "bn254" | "ecdsa";

/** An operator set's keys and stakes at one reference timestamp. It must come from the chain. */
export type OperatorTable = Bn254Table | EcdsaTable;

export interface Bn254Table {
  curve: "bn254";
  referenceTimestamp: number;
  totalWeights: readonly bigint[];
  root: Hex;
  operatorCount: bigint;
  aggregateKey: Point;
}

export interface EcdsaTable {
  curve: "ecdsa";
  referenceTimestamp: number;
  totalWeights: readonly bigint[];
  domainSeparator: Hex;
  operators: readonly { key: Address; weights: readonly bigint[] }[];
}

interface Point {
  x: bigint;
  y: bigint;
}

const OPERATOR = "((uint256 x, uint256 y) key, uint256[] weights)";
const OPERATOR_ABI = parseAbiParameters(OPERATOR);
const BN254_ABI = parseAbiParameters([
  "Certificate",
  "struct Point { uint256 x; uint256 y; }",
  "struct Key { uint256[2] x; uint256[2] y; }",
  "struct Operator { Point key; uint256[] weights; }",
  "struct Witness { uint32 index; bytes path; Operator operator; }",
  "struct Certificate { uint32 referenceTimestamp; bytes32 messageHash; Point signature; Key key; Witness[] absent; }",
]);
const ECDSA_ABI = parseAbiParameters("(uint32 referenceTimestamp, bytes32 messageHash, bytes signatures)");
const OPERATOR_LEAF_SALT = "0x75";
const SIGNATURE_BYTES = 65;
const { Fp, Fp2, Fp12, Fr } = bn254.fields;
const G1 = bn254.G1.Point;
const G2 = bn254.G2.Point;

/** Hashes the ABI encoding of static values. Hex values are addresses or 32 bytes. */
export function hashWords(...words: (Hex | bigint | number)[]): Hex {
  return keccak256(concat(words.map((word) => toHex(BigInt(word), { size: 32 }))));
}

export function hashText(text: string): Hex {
  return keccak256(stringToBytes(text));
}

/** Returns a certificate's claims, and its encoding without any padding. Throws if it is malformed. */
export function readCertificate(curve: Curve, data: Hex) {
  const abi = curve === "bn254" ? BN254_ABI : ECDSA_ABI;
  const decoded = decodeAbiParameters(abi, withReadBudget(data));
  const [{ referenceTimestamp, messageHash }] = decoded;
  return { referenceTimestamp, messageHash, encoded: encodeAbiParameters(abi, decoded) };
}

/** Limits the bytes that viem reads. Offsets that point to the same bytes could decode to hundreds of megabytes. */
function withReadBudget(data: Hex): Uint8Array {
  const bytes = hexToBytes(data);
  const subarray = bytes.subarray.bind(bytes);
  let left = 2 * bytes.length;
  bytes.subarray = (begin, end) => {
    const part = subarray(begin, end);
    left -= part.length;
    ensure(left >= 0, "malformed", "The certificate's offsets point to the same bytes repeatedly.");
    return part;
  };
  return bytes;
}

/** Verifies a certificate's signatures, and returns the signers' stake for each weight type. */
export function signedWeights(certificate: Hex, table: OperatorTable): bigint[] {
  return attempt("bad_signature", "The certificate has an invalid point or signature.", () =>
    table.curve === "bn254" ? verifyBn254(certificate, table) : verifyEcdsa(certificate, table),
  );
}

function verifyBn254(data: Hex, table: Bn254Table): bigint[] {
  const [{ messageHash, signature, key, absent }] = decodeAbiParameters(BN254_ABI, data);
  let signersKey = toG1(table.aggregateKey);
  let weights = [...table.totalWeights];
  let previous = -1;
  for (const { index, path, operator } of absent) {
    ensure(index > previous && index < table.operatorCount, "bad_signature", "The non-signers are not in order.");
    const leaf = keccak256(concat([OPERATOR_LEAF_SALT, encodeAbiParameters(OPERATOR_ABI, [operator])]));
    ensure(isInTable(leaf, index, path, table.root), "bad_signature", `Non-signer ${index} is not in the table.`);
    signersKey = signersKey.subtract(toG1(operator.key));
    weights = weights.map((weight, column) => weight - (operator.weights[column] ?? 0n));
    previous = index;
  }
  const type = hashText("BN254Certificate(uint32 referenceTimestamp,bytes32 messageHash)");
  const digest = hashWords(type, table.referenceTimestamp, messageHash);
  const { x, y } = signersKey.toAffine();
  // The random factor lets one pairing check both the signature, and that the G2 key matches the table's G1 key.
  const gamma = BigInt(hashWords(digest, x, y, ...key.x, ...key.y, signature.x, signature.y)) % Fr.ORDER;
  const keyG2 = G2.fromAffine({ x: Fp2.fromBigTuple([key.x[1], key.x[0]]), y: Fp2.fromBigTuple([key.y[1], key.y[0]]) });
  keyG2.assertValidity();
  const product = bn254.pairingBatch([
    { g1: toG1(signature).add(signersKey.multiplyUnsafe(gamma)).negate(), g2: G2.BASE },
    { g1: hashToG1(digest).add(G1.BASE.multiplyUnsafe(gamma)), g2: keyG2 },
  ]);
  ensure(Fp12.eql(product, Fp12.ONE), "bad_signature", "The table's operators did not make this signature.");
  return weights;
}

function isInTable(leaf: Hex, index: number, path: Hex, root: Hex): boolean {
  let [node, position] = [leaf, index];
  for (let offset = 0; offset < size(path); offset += 32, position >>>= 1) {
    const sibling = slice(path, offset, offset + 32, { strict: true });
    node = position % 2 ? hashWords(sibling, node) : hashWords(node, sibling);
  }
  return node === root && position === 0;
}

function toG1(coordinates: Point) {
  const point = G1.fromAffine(coordinates);
  point.assertValidity();
  return point;
}

/** Maps a digest to the curve by try-and-increment. */
function hashToG1(digest: Hex) {
  for (let x = BigInt(digest) % Fp.ORDER; ; x = Fp.add(x, 1n)) {
    const square = Fp.add(Fp.pow(x, 3n), 3n);
    const y = Fp.pow(square, (Fp.ORDER + 1n) / 4n);
    if (Fp.sqr(y) === square) return G1.fromAffine({ x, y });
  }
}

function verifyEcdsa(data: Hex, table: EcdsaTable): bigint[] {
  const [{ messageHash, signatures }] = decodeAbiParameters(ECDSA_ABI, data);
  const type = hashText("ECDSACertificate(uint32 referenceTimestamp,bytes32 messageHash)");
  const message = hashWords(type, table.referenceTimestamp, messageHash);
  const digest = keccak256(concat(["0x1901", table.domainSeparator, message]), "bytes");
  let weights = table.totalWeights.map(() => 0n);
  let previous = 0n;
  for (let offset = 0; offset < size(signatures); offset += SIGNATURE_BYTES) {
    const signer = recoverSigner(digest, slice(signatures, offset, offset + SIGNATURE_BYTES, { strict: true }));
    ensure(signer > previous, "bad_signature", "The signers are not in ascending order.");
    const operator = table.operators.find(({ key }) => BigInt(key) === signer);
    ensure(operator, "bad_signature", "A signer is not in the operator table.");
    weights = weights.map((weight, column) => weight + (operator.weights[column] ?? 0n));
    previous = signer;
  }
  return weights;
}

function recoverSigner(digest: Uint8Array, encoded: Hex): bigint {
  const signature = secp256k1.Signature.fromBytes(hexToBytes(slice(encoded, 0, 64)));
  const recovery = Number(slice(encoded, 64)) - 27;
  ensure((recovery === 0 || recovery === 1) && !signature.hasHighS(), "bad_signature", "A signature is malleable.");
  const key = signature.addRecoveryBit(recovery).recoverPublicKey(digest).toBytes(false);
  return BigInt(slice(keccak256(key.subarray(1)), 12));
}
