import { defineChain } from "viem";

/** The chain with the market. For a real network, import one from "viem/chains". */
export const chain = defineChain({
  id: 31337,
  name: "Local network",
  nativeCurrency: { name: "Ether", symbol: "ETH", decimals: 18 },
  rpcUrls: { default: { http: ["http://127.0.0.1:8545"] } },
});

/** A local chain has unlocked accounts. Set this to false to trade with the visitor's wallet. */
export const isLocal: boolean = true;

/** The `public_streams` ports of the aggregators. The page works as long as one of them does. */
export const aggregators = ["http://127.0.0.1:9080"];

export const workflow = "service-name-markets";
export const markets = ["BTC/USD", "ETH/USD", "SOL/USD"];
