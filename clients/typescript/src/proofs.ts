/** Decodes and verifies proofs of stream values. This module reads neither a network nor a clock. */

import {
  type Address,
  concat,
  decodeAbiParameters,
  encodeAbiParameters,
  encodePacked,
  type Hex,
  isHex,
  keccak256,
  parseAbiParameters,
  slice,
} from "viem";
import { type Curve, hashText, hashWords, type OperatorTable, readCertificate, signedWeights } from "./certificates.js";
import { attempt, ensure } from "./errors.js";
import { type Leaf, rootOfPath } from "./tree.js";

/** A stream, and the operators whose quorum a reader believes. Every version of the workflow is accepted. */
export interface StreamSource {
  /** The ID of the chain on which the state machine runs. */
  chainId: number;
  stateMachine: Address;
  creator: Address;
  workflow: string;
  phaseIndex: number;
  /** The execution's payload, or "0x" for none. */
  payload: Hex;
  avs: Address;
  operatorSetId: number;
  curve: Curve;
  /** The share of stake that must sign, in basis points. */
  threshold: number;
}

const HEADER =
  "(uint32 version, uint64 executionNumber, address initiator, uint32 attempt, uint32 tick, uint32 round, uint64 time, uint32 count, bytes value, bytes certificate)";
const PLAIN_ABI = parseAbiParameters(HEADER);
const DEFINITION_ABI = parseAbiParameters(`${HEADER}, bytes32`);
const KEYED_ABI = parseAbiParameters(
  `${HEADER}, bytes32, (bytes32 id, int64 value, uint64 confidence, bytes32[] path)[]`,
);
const BASIS_POINTS = 10_000;

/** A decoded proof. Nothing in it is verified. */
export interface Proof {
  /** 2 for a plain value, 3 for a value with a definition hash, and 4 for a keyed stream's root. */
  tag: 2 | 3 | 4;
  header: ReturnType<typeof decodeAbiParameters<typeof PLAIN_ABI>>[0];
  /** The workflow's definition hash, or "0x" for tag 2. */
  definitionHash: Hex;
  entries: readonly (Leaf & { path: readonly Hex[] })[];
  /** The timestamp of the operator table that the certificate names. */
  referenceTimestamp: number;
}

type Envelope = Omit<Proof, "referenceTimestamp">;

/** Decodes a proof as aggregators serve it. Throws a StreamError if it is malformed. */
export function decodeProof(data: Hex, curve: Curve): Proof {
  return attempt("malformed", "The proof cannot be decoded.", () => {
    ensure(isHex(data), "malformed", "The proof is not hexadecimal.");
    const envelope = decodeEnvelope(data);
    const { referenceTimestamp, encoded } = readCertificate(curve, envelope.header.certificate);
    const proof = { ...envelope, header: { ...envelope.header, certificate: encoded }, referenceTimestamp };
    encodeProof(proof); // Unlike decoding, encoding checks that each number fits its type.
    return proof;
  });
}

/** Decodes everything but the certificate, whose layout depends on the curve. */
export function decodeEnvelope(data: Hex): Envelope {
  // A proof starts with the offset of its header, which differs between the formats.
  const offset = Number(slice(data, 0, 32));
  const tag = offset === 96 ? 4 : offset === 64 ? 3 : 2;
  const abi = { 2: PLAIN_ABI, 3: DEFINITION_ABI, 4: KEYED_ABI }[tag];
  const [header, definitionHash = "0x", entries = []] = decodeAbiParameters(abi, data);
  return { tag, header, definitionHash, entries };
}

/** Returns the encoding that feed contracts accept. */
export function encodeProof({ tag, header, definitionHash, entries }: Envelope): Hex {
  if (tag === 2) return encodeAbiParameters(PLAIN_ABI, [header]);
  if (tag === 3) return encodeAbiParameters(DEFINITION_ABI, [header, definitionHash]);
  return encodeAbiParameters(KEYED_ABI, [header, definitionHash, entries]);
}

/** Returns the message hash that operators sign if the value comes from `source`. */
export function messageHash({ tag, header, definitionHash }: Proof, source: StreamSource): Hex {
  const machine = [source.chainId, source.stateMachine] as const;
  const payloadHash = keccak256(source.payload);
  const workflowId = workflowIdOf(source, header.version);
  const executionId = hashWords(...machine, workflowId, header.executionNumber, header.initiator, payloadHash);
  const inputsType = hashText("PhaseInputs(bytes32 payloadHash,uint32[] dependencies,bytes32[] resultHashes)");
  const prefix = encodePacked(["uint8", "uint64", "uint32"], [tag, header.time, header.count]);
  return hashWords(
    hashText(
      "PhaseResult(uint256 chainId,address stateMachine,bytes32 operatorSetKey,bytes32 executionId,uint32 phaseIndex,uint32 attempt,uint32 tick,uint32 round,bytes32 inputsHash,bytes32 resultHash)",
    ),
    ...machine,
    (BigInt(source.avs) << 96n) | BigInt(source.operatorSetId),
    ...[executionId, source.phaseIndex, header.attempt, header.tick, header.round],
    hashWords(inputsType, payloadHash, keccak256("0x"), keccak256("0x")),
    keccak256(concat([prefix, definitionHash, header.value])),
  );
}

/**
 * Throws a StreamError unless a quorum of `table` signed the value, and every entry is under the signed root.
 *
 * The caller must check that the table, the value's time and the definition are acceptable. `createVerifier` does so.
 */
export function verifyProof(proof: Proof, source: StreamSource, table: OperatorTable): void {
  const { header } = proof;
  if (!(source.threshold >= 1 && source.threshold <= BASIS_POINTS)) {
    throw new RangeError(`The threshold is ${source.threshold}: use 1 to 10,000 basis points.`);
  }
  const certificate = readCertificate(source.curve, header.certificate);
  ensure(
    header.tick > 0 && certificate.messageHash === messageHash(proof, source),
    "other_stream",
    `The certificate does not sign this value for phase ${source.phaseIndex} of ${source.workflow}.`,
  );
  ensure(
    table.curve === source.curve && table.referenceTimestamp === certificate.referenceTimestamp,
    "bad_table",
    `The certificate needs the ${source.curve} table of ${certificate.referenceTimestamp}.`,
  );
  for (const entry of proof.entries) {
    ensure(
      rootOfPath(entry, entry.path) === header.value,
      "not_in_tree",
      `Key ${entry.id} is not under the signed root.`,
    );
  }
  const signed = signedWeights(header.certificate, table);
  const isQuorum = table.totalWeights.every(
    (total, column) => (signed[column] ?? 0n) * BigInt(BASIS_POINTS) >= BigInt(source.threshold) * total,
  );
  ensure(signed[0] && isQuorum, "too_little_stake", `Only ${signed} of ${table.totalWeights} stake signed the value.`);
}

/** Returns the ID of one version of the source's workflow. */
export function workflowIdOf(source: StreamSource, version: number): Hex {
  const machine = [source.chainId, source.stateMachine] as const;
  return hashWords(...machine, source.creator, hashText(source.workflow), version);
}
