/** Shows verified prices, and sends trades that carry the proof of their price. */

import {
  type Address,
  BaseError,
  ContractFunctionRevertedError,
  createPublicClient,
  createWalletClient,
  custom,
  type EIP1193Provider,
  formatUnits,
  http,
  parseAbi,
  parseEventLogs,
  SwitchChainError,
} from "viem";
import addresses from "../addresses.json" with { type: "json" };
import { aggregators, chain, isLocal, markets, workflow } from "./config.js";
import {
  createVerifier,
  feedAbi,
  keyId,
  readFeedSource,
  type StreamValue,
  selectKeys,
  subscribe,
  updateData,
} from "./hourglass-streams/index.js";

const STALE_MS = 5_000;
const SLIPPAGE_BPS = 50n;
const marketAbi = parseAbi([
  "function trade(bytes32 id, int64 size, int64 limit, bytes[] proofs)",
  "function positions(address trader, bytes32 id) view returns (int128 size, int128 cost)",
  "event Traded(address indexed trader, bytes32 indexed id, int64 size, int64 price, uint256 priceTime)",
  "error PriceMoved(int64 price, int64 limit)",
]);

const client = createPublicClient({ chain, transport: http(), pollingInterval: 500 });
const deployed = (addresses as Record<string, Record<string, string>>)[chain.id] ?? {};
const feed = deployed.MarketFeed as Address;
const contract = { address: deployed.Market as Address, abi: [...marketAbi, ...feedAbi] };
const rows = new Map(markets.map((market) => [market, addRow(market)]));
let latest: StreamValue | undefined;
let decimals = 0;

async function start(): Promise<void> {
  if (!feed) throw new Error(`addresses.json has no MarketFeed on chain ${chain.id}. Deploy the contracts.`);
  const abi = parseAbi(["function decimals() view returns (uint8)"]);
  decimals = await client.readContract({ address: feed, abi, functionName: "decimals" });
  // The page trusts the same operators and policy as the feed, and reads both from the chain.
  const verifier = createVerifier(client, await readFeedSource(client, { feed, workflow }));
  let staleTimer: ReturnType<typeof setTimeout> | undefined;
  const failures = new Map<string, string>();
  const explain = () => [...failures].map(([url, cause]) => `No prices from ${url}: ${cause}`).join(" ");
  subscribe({
    aggregators,
    verifier,
    keys: markets,
    onValue(value) {
      failures.clear();
      showPrices(value);
      setStatus(`Signed by a quorum for ${new Date(value.time * 1000).toLocaleTimeString()}, and verified here.`);
      clearTimeout(staleTimer);
      staleTimer = setTimeout(() => {
        showPrices(undefined);
        setStatus(`The prices have stopped. ${explain() || "Reconnecting…"}`);
      }, STALE_MS);
    },
    onError(error, aggregator) {
      failures.set(aggregator, describe(error));
      if (!latest) setStatus(explain());
    },
  });
}

async function trade(market: string, size: bigint): Promise<void> {
  const { wallet, account } = await connect();
  // The price is read after the wallet's prompts, so that its proof is recent.
  const price = latest?.values.get(market)?.value;
  if (!account || !latest || price === undefined) throw new Error("There is no account, or no current price.");
  const limit = price + (price * (size > 0n ? SLIPPAGE_BPS : -SLIPPAGE_BPS)) / 10_000n;
  const args = [keyId(market), size, limit, updateData(selectKeys(latest, [market]))] as const;
  const hash = await wallet.writeContract({ ...contract, functionName: "trade", args, account });
  const receipt = await client.waitForTransactionReceipt({ hash });
  const [traded] = parseEventLogs({ abi: marketAbi, logs: receipt.logs });
  if (!traded) throw new Error(`Transaction ${hash} reverted. Its price may have moved or expired: try again.`);
  const verb = size > 0n ? "Bought" : "Sold";
  log(`${verb} 1 ${market} at ${dollars(traded.args.price)} in block ${receipt.blockNumber}, with its proof.`);
  const [held] = await client.readContract({ ...contract, functionName: "positions", args: [account, keyId(market)] });
  rows.get(market)?.position.replaceChildren(String(held));
}

/** Returns the trader's account, and a wallet that is on the market's chain. */
async function connect() {
  if (isLocal) {
    const wallet = createWalletClient({ chain, transport: http() });
    // The first account is the workflow's creator.
    return { wallet, account: (await wallet.getAddresses()).at(-1) };
  }
  const { ethereum } = window as { ethereum?: EIP1193Provider };
  if (!ethereum) throw new Error("This browser has no wallet.");
  const wallet = createWalletClient({ chain, transport: custom(ethereum) });
  const [account] = await wallet.requestAddresses();
  if ((await wallet.getChainId()) !== chain.id) {
    await wallet.switchChain(chain).catch((error) => {
      const isUnknownChain = error.code === SwitchChainError.code;
      if (isUnknownChain) return wallet.addChain({ chain });
      throw new Error(`Switch your wallet to ${chain.name}. ${describe(error)}`);
    });
  }
  return { wallet, account };
}

function addRow(market: string) {
  const row = (document.querySelector("tbody") as HTMLTableSectionElement).insertRow();
  row.insertCell().textContent = market;
  const [price, confidence, position, actions] = [
    row.insertCell(),
    row.insertCell(),
    row.insertCell(),
    row.insertCell(),
  ];
  const buttons = Object.entries({ Buy: 1n, Sell: -1n }).map(([label, size]) => {
    const button = Object.assign(document.createElement("button"), { textContent: label, disabled: true });
    button.ariaLabel = `${label} 1 ${market}`;
    button.onclick = () => trade(market, size).catch((error) => log(`The trade failed: ${describe(error)}`));
    return button;
  });
  actions.append(...buttons);
  return { price, confidence, position, buttons };
}

function showPrices(value: StreamValue | undefined): void {
  latest = value;
  for (const [market, row] of rows) {
    const signed = value?.values.get(market);
    row.price.textContent = signed ? dollars(signed.value) : "–";
    row.confidence.textContent = signed ? `± ${dollars(signed.confidence)}` : "";
    for (const button of row.buttons) button.disabled = !signed;
  }
}

function dollars(amount: bigint): string {
  return Number(formatUnits(amount, decimals)).toLocaleString("en-US", { style: "currency", currency: "USD" });
}

function describe(error: unknown): string {
  if (!(error instanceof BaseError)) return error instanceof Error ? error.message : String(error);
  const revert = error.walk((cause) => cause instanceof ContractFunctionRevertedError);
  return (revert instanceof ContractFunctionRevertedError && revert.data?.errorName) || error.shortMessage;
}

function setStatus(text: string): void {
  document.querySelector("#status")?.replaceChildren(text);
}

function log(text: string): void {
  document.querySelector("#trades")?.prepend(Object.assign(document.createElement("li"), { textContent: text }));
}

start().catch((error) => setStatus(`The page cannot start: ${describe(error)}`));
