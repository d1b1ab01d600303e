/** Verifies proofs against operator tables and trust policies that it reads from a chain. */

import { type Address, type Client, type Hex, isAddressEqual, keccak256, parseAbi } from "viem";
import { getBlock, readContract } from "viem/actions";
import { hashText, type OperatorTable } from "./certificates.js";
import { ensure } from "./errors.js";
import { type Proof, type StreamSource, verifyProof } from "./proofs.js";

/** A stream with the limits that a feed contract would apply to it. */
export interface TrustedSource extends StreamSource {
  /** EigenLayer's certificate verifier for the curve, on the client's chain. */
  verifier: Address;
  /** The least total stake of an operator table. */
  minStake: bigint;
  /** The greatest age of an operator table, in seconds. */
  maxTableAge: number;
  /** The number of seconds by which an operator table may precede the latest one. */
  tableOverlap: number;
  /** A TrustPolicy on the client's chain. Without one, every version that the creator registers is accepted. */
  policy?: Address;
}

export interface Verifier {
  readonly source: TrustedSource;
  /**
   * Rejects with a StreamError unless the proof is valid and at most `maxAge` seconds old, or with viem's error if the
   * chain cannot be read.
   */
  verify(proof: Proof, maxAge: number): Promise<void>;
}

const CACHE_MS = 30_000;
const MAX_CACHED = 64;
const MAX_CLOCK_LEAD_S = 60;
const ABI = parseAbi([
  "struct Set { address avs; uint32 id; }",
  "struct Point { uint256 x; uint256 y; }",
  "struct SetInfo { bytes32 root; uint256 operatorCount; Point aggregateKey; uint256[] totalWeights; }",
  "struct Operator { address key; uint256[] weights; }",
  "function getOperatorSetInfo(Set, uint32) view returns (SetInfo)",
  "function getOperatorInfos(Set, uint32) view returns (Operator[])",
  "function getTotalStakeWeights(Set, uint32) view returns (uint256[])",
  "function isReferenceTimestampSet(Set, uint32) view returns (bool)",
  "function latestReferenceTimestamp(Set) view returns (uint32)",
  "function maxOperatorTableStaleness(Set) view returns (uint32)",
  "function domainSeparator() view returns (bytes32)",
  "function operatorTableUpdater() view returns (address)",
  "function isRootValidByTimestamp(uint32) view returns (bool)",
  "function isTrusted(bytes32) view returns (bool)",
  "function listsStarters() view returns (bool)",
  "function isStarter(address) view returns (bool)",
  "function guard() view returns (address)",
  "function stopped() view returns (bool)",
  "function resumedAt() view returns (uint64)",
]);
const FEED_ABI = parseAbi([
  "function homeChain() view returns (uint256)",
  "function stateMachine() view returns (address)",
  "function workflowCreator() view returns (address)",
  "function workflowNameHash() view returns (bytes32)",
  "function phaseIndex() view returns (uint32)",
  "function payloadHash() view returns (bytes32)",
  "function avs() view returns (address)",
  "function operatorSetId() view returns (uint32)",
  "function verifier() view returns (address)",
  "function isEcdsa() view returns (bool)",
  "function threshold() view returns (uint16)",
  "function tableOverlap() view returns (uint32)",
  "function minStake() view returns (uint256)",
  "function maxTableAge() view returns (uint32)",
  "function policy() view returns (address)",
]);

/**
 * Reads what a KeyedFeed or GuardedStreamFeed trusts. The feed has only the hashes of the workflow's name and payload,
 * so the caller supplies both.
 */
export async function readFeedSource(
  client: Client,
  { feed, workflow, payload = "0x" }: { feed: Address; workflow: string; payload?: Hex },
): Promise<TrustedSource> {
  const read = <Name extends (typeof FEED_ABI)[number]["name"]>(functionName: Name) =>
    readContract(client, { address: feed, abi: FEED_ABI, functionName });
  const [nameHash, payloadHash, chainId, stateMachine, creator, phaseIndex, avs, operatorSetId] = await Promise.all([
    ...([read("workflowNameHash"), read("payloadHash"), read("homeChain"), read("stateMachine")] as const),
    ...([read("workflowCreator"), read("phaseIndex"), read("avs"), read("operatorSetId")] as const),
  ]);
  ensure(
    nameHash === hashText(workflow) && payloadHash === keccak256(payload),
    "other_stream",
    `Feed ${feed} is not for workflow ${workflow} with payload ${payload}.`,
  );
  const [verifier, isEcdsa, threshold, tableOverlap, minStake, maxTableAge, policy] = await Promise.all([
    ...([read("verifier"), read("isEcdsa"), read("threshold"), read("tableOverlap")] as const),
    ...([read("minStake"), read("maxTableAge"), read("policy")] as const),
  ]);
  return {
    ...{ chainId: Number(chainId), stateMachine, creator, workflow, phaseIndex, payload, avs, operatorSetId },
    ...{ curve: isEcdsa ? "ecdsa" : "bn254", threshold, verifier, tableOverlap, minStake, maxTableAge, policy },
  };
}

/** Creates a verifier that trusts only `client`'s endpoint. It reuses each answer from the chain for 30 s. */
export function createVerifier(client: Client, source: TrustedSource): Verifier {
  const clock = cached(async () => Number((await getBlock(client)).timestamp) - Date.now() / 1000);
  const tables = cached((timestamp: number) => readTable(client, source, timestamp));
  const policies = cached((policy: Address, hash: Hex, initiator: Address) =>
    readPolicy(client, policy, hash, initiator),
  );
  return {
    source,
    async verify(proof, maxAge) {
      const [{ table, validUntil, newest }, chainLead] = await Promise.all([tables(proof.referenceTimestamp), clock()]);
      // Either the device's clock or the latest block may be behind, so each limit uses the lenient one.
      const [earliest, latest] = [Math.min(0, chainLead), Math.max(0, chainLead)];
      const [now, time] = [Date.now() / 1000, Number(proof.header.time)];
      ensure(time <= now + latest + MAX_CLOCK_LEAD_S, "bad_time", `The value's time ${time} is in the future.`);
      ensure(time >= now + earliest - maxAge, "bad_time", `The value of ${time} is more than ${maxAge} s old.`);
      ensure(now + chainLead <= validUntil, "bad_table", `The value's operator table expired at ${validUntil}.`);
      verifyProof(proof, source, table);
      if (source.policy) {
        ensure(proof.tag !== 2, "untrusted", "A trust policy needs a stream with sign_definition=True.");
        const resumedAt = await policies(source.policy, proof.definitionHash, proof.header.initiator);
        ensure(time > resumedAt, "untrusted", `The value precedes the guard's resume at ${resumedAt}.`);
        ensure(
          proof.referenceTimestamp > resumedAt || proof.referenceTimestamp === newest,
          "bad_table",
          `The value's operator table precedes the guard's resume, and was replaced at ${newest}.`,
        );
      }
    },
  };
}

async function readTable(client: Client, source: TrustedSource, referenceTimestamp: number) {
  const contract = { address: source.verifier, abi: ABI };
  const set = { avs: source.avs, id: source.operatorSetId };
  const args = [set, referenceTimestamp] as const;
  const name = `The operator table of ${referenceTimestamp}`;
  const exists = await readContract(client, { ...contract, functionName: "isReferenceTimestampSet", args });
  ensure(exists, "bad_table", `${name} is not on this chain.`);
  const [newest, staleness, updater, totalWeights] = await Promise.all([
    readContract(client, { ...contract, functionName: "latestReferenceTimestamp", args: [set] }),
    readContract(client, { ...contract, functionName: "maxOperatorTableStaleness", args: [set] }),
    readContract(client, { ...contract, functionName: "operatorTableUpdater" }),
    readContract(client, { ...contract, functionName: "getTotalStakeWeights", args }),
  ]);
  ensure(referenceTimestamp + source.tableOverlap >= newest, "bad_table", `${name} was replaced at ${newest}.`);
  ensure(
    (totalWeights[0] ?? 0n) >= source.minStake,
    "too_little_stake",
    `${name} has less than ${source.minStake} stake.`,
  );
  // A local network's verifier is its own updater, and has no roots.
  if (!isAddressEqual(updater, source.verifier)) {
    const call = {
      address: updater,
      abi: ABI,
      functionName: "isRootValidByTimestamp",
      args: [referenceTimestamp],
    } as const;
    ensure(await readContract(client, call), "bad_table", `${name} is disabled.`);
  }
  let table: OperatorTable;
  if (source.curve === "bn254") {
    const info = await readContract(client, { ...contract, functionName: "getOperatorSetInfo", args });
    table = { curve: "bn254", referenceTimestamp, ...info };
  } else {
    const [operators, domainSeparator] = await Promise.all([
      readContract(client, { ...contract, functionName: "getOperatorInfos", args }),
      readContract(client, { ...contract, functionName: "domainSeparator" }),
    ]);
    table = { curve: "ecdsa", referenceTimestamp, totalWeights, operators, domainSeparator };
  }
  return { table, newest, validUntil: referenceTimestamp + Math.min(staleness || Infinity, source.maxTableAge) };
}

/** Rejects unless the policy admits the definition and the initiator. Returns the time of the guard's last resume. */
async function readPolicy(client: Client, address: Address, definitionHash: Hex, initiator: Address): Promise<bigint> {
  const [isTrusted, listsStarters, isStarter, guard] = await Promise.all([
    readContract(client, { address, abi: ABI, functionName: "isTrusted", args: [definitionHash] }),
    readContract(client, { address, abi: ABI, functionName: "listsStarters" }),
    readContract(client, { address, abi: ABI, functionName: "isStarter", args: [initiator] }),
    readContract(client, { address, abi: ABI, functionName: "guard" }),
  ]);
  ensure(isTrusted, "untrusted", `Policy ${address} does not admit definition ${definitionHash}.`);
  ensure(isStarter || !listsStarters, "untrusted", `Policy ${address} does not list the starter ${initiator}.`);
  const [isStopped, resumedAt] = await Promise.all([
    readContract(client, { address: guard, abi: ABI, functionName: "stopped" }),
    readContract(client, { address: guard, abi: ABI, functionName: "resumedAt" }),
  ]);
  ensure(!isStopped, "untrusted", `Guard ${guard} has stopped the stream's feeds.`);
  return resumedAt;
}

/** Shares a read's result between calls with the same arguments. A failure is not kept. */
function cached<Args extends (string | number)[], T>(read: (...args: Args) => Promise<T>) {
  const entries = new Map<string, { until: number; result: Promise<T> }>();
  return (...args: Args): Promise<T> => {
    const key = args.join();
    let entry = entries.get(key);
    if (!entry || entry.until < Date.now()) {
      if (entries.size >= MAX_CACHED) entries.clear();
      entry = { until: Date.now() + CACHE_MS, result: read(...args) };
      entries.set(key, entry);
      entry.result.catch(() => entries.delete(key));
    }
    return entry.result;
  };
}
