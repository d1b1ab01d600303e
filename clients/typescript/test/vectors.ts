/** The vectors against which the Python and Solidity verifiers are also checked. */

import { readFileSync } from "node:fs";
import type { Address, Hex } from "viem";
import type { Bn254Table, Curve, EcdsaTable, TrustedSource } from "../src/index.js";

interface Value {
  key: string;
  id: Hex;
  value: string;
  confidence: string;
  path: Hex[];
}

export interface Case {
  name: string;
  curve: Curve;
  format: number;
  signed_stake: number;
  has_quorum: boolean;
  time: number;
  value: Hex;
  values: Value[];
  message_hash: Hex;
  proof: Hex;
}

const vectors = JSON.parse(readFileSync("../../tests/conformance/data/stream_proofs.json", "utf8"));
const { bn254, ecdsa } = vectors.tables;

export const cases: Case[] = vectors.proofs;
export const trees: { root: Hex; values: Value[] }[] = vectors.trees;
export const tables: { bn254: Bn254Table; ecdsa: EcdsaTable } = {
  bn254: {
    curve: "bn254",
    referenceTimestamp: bn254.reference_timestamp,
    totalWeights: bn254.total_weights.map(BigInt),
    root: bn254.root,
    operatorCount: BigInt(bn254.operators.length),
    aggregateKey: { x: BigInt(bn254.aggregate_g1[0]), y: BigInt(bn254.aggregate_g1[1]) },
  },
  ecdsa: {
    curve: "ecdsa",
    referenceTimestamp: ecdsa.reference_timestamp,
    totalWeights: ecdsa.total_weights.map(BigInt),
    domainSeparator: ecdsa.domain_separator,
    operators: ecdsa.operators.map((one: { key: Address; weights: number[] }) => ({
      key: one.key,
      weights: one.weights.map(BigInt),
    })),
  },
};

export function sourceOf(curve: Curve): TrustedSource {
  const { chain_id, state_machine, creator, workflow, phase_index, payload, avs, operator_set, threshold } =
    vectors.source;
  return {
    ...{ chainId: chain_id, stateMachine: state_machine, creator, workflow, phaseIndex: phase_index, payload, avs },
    ...{ operatorSetId: operator_set, threshold, curve, verifier: ecdsa.verifier },
    ...{ minStake: 1_000n, maxTableAge: 86_400, tableOverlap: 100 },
  };
}

export function find(curve: Curve, format: number, signers: number): Case {
  const found = cases.find(({ name }) => name === `${curve}, format ${format}, ${signers} of 5 signers`);
  if (!found) throw new Error("The vectors have no such case.");
  return found;
}
