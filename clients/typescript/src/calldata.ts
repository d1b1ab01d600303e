/** Builds calls that submit proofs to a feed contract. */

import { type Address, encodeFunctionData, type Hex, parseAbi } from "viem";
import type { StreamValue } from "./values.js";

/** The Pyth functions that every stream feed has. */
export const feedAbi = parseAbi([
  "struct Price { int64 price; uint64 conf; int32 expo; uint256 publishTime; }",
  "function updatePriceFeeds(bytes[] updateData) payable",
  "function getPriceNoOlderThan(bytes32 id, uint256 age) view returns (Price)",
  "error StalePrice()",
  "error PriceFeedNotFound()",
]);

/** Returns the `bytes[] updateData` argument for a contract that passes proofs on to a feed. */
export function updateData(...values: StreamValue[]): Hex[] {
  return values.map(({ proof }) => proof);
}

/** Returns a call that updates a feed, for viem's `sendTransaction` or `sendCalls`. */
export function updateCall(feed: Address, ...values: StreamValue[]): { to: Address; data: Hex } {
  const args = [updateData(...values)] as const;
  return { to: feed, data: encodeFunctionData({ abi: feedAbi, functionName: "updatePriceFeeds", args }) };
}
