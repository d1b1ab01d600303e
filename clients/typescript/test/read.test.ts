/** Reading from aggregators that fail or lie. `tests/console/test_trading_page.py` uses real ones and a real chain. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import {
  concat,
  createClient,
  custom,
  decodeFunctionData,
  encodeAbiParameters,
  type Hex,
  parseAbiParameters,
  toFunctionSelector,
  toHex,
} from "viem";
import { readCertificate } from "../src/certificates.js";
import {
  createVerifier,
  decodeProof,
  feedAbi,
  fetchValue,
  StreamError,
  type StreamValue,
  selectKeys,
  subscribe,
  type TrustedSource,
  updateCall,
} from "../src/index.js";
import { encodeProof, type Proof, workflowIdOf } from "../src/proofs.js";
import { find, sourceOf, tables, trees } from "./vectors.js";

const [good, source, table] = [find("ecdsa", 4, 5), sourceOf("ecdsa"), tables.ecdsa];
const decoded = decodeProof(good.proof, "ecdsa");
const json = (proof: Hex, values?: unknown) => JSON.stringify({ proof, values });

/** Returns a verifier whose endpoint answers as a chain with the vectors' table would. */
function verifierWith(views: Record<string, unknown> = {}, changes: Partial<TrustedSource> = {}, now = good.time) {
  const set = "(address,uint32)";
  const answers: Record<string, [string, unknown]> = {
    [`isReferenceTimestampSet(${set},uint32)`]: ["bool", true],
    [`latestReferenceTimestamp(${set})`]: ["uint32", table.referenceTimestamp],
    [`maxOperatorTableStaleness(${set})`]: ["uint32", 0],
    [`getTotalStakeWeights(${set},uint32)`]: ["uint256[]", table.totalWeights],
    [`getOperatorInfos(${set},uint32)`]: ["(address key, uint256[] weights)[]", table.operators],
    "domainSeparator()": ["bytes32", table.domainSeparator],
    "operatorTableUpdater()": ["address", source.avs],
    "isRootValidByTimestamp(uint32)": ["bool", true],
    "isTrusted(bytes32)": ["bool", true],
    "listsStarters()": ["bool", false],
    "isStarter(address)": ["bool", false],
    "guard()": ["address", source.avs],
    "stopped()": ["bool", false],
    "resumedAt()": ["uint64", 0],
  };
  async function request({ method, params }: { method: string; params: [{ data: Hex }] }) {
    if (method === "eth_getBlockByNumber") return { timestamp: toHex(now) };
    const found = Object.entries(answers).find(([name]) => params[0].data.startsWith(toFunctionSelector(name)));
    assert(found);
    const [name, [type, value]] = found;
    return encodeAbiParameters(parseAbiParameters([type]), [views[name.replace(/\(.*/, "")] ?? value] as never);
  }
  return createVerifier(createClient({ transport: custom({ request }) }), {
    ...source,
    policy: source.avs,
    ...changes,
  });
}

async function aggregator(context: TestContext, listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  context.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("the verifier applies the chain's limits on tables, definitions and time", async () => {
  await verifierWith().verify(decoded, 60);
  for (const [verifier, reason] of [
    [verifierWith({ isReferenceTimestampSet: false }), /not on this chain/],
    [verifierWith({ isRootValidByTimestamp: false }), /disabled/],
    [verifierWith({ latestReferenceTimestamp: table.referenceTimestamp + 101 }), /replaced/],
    [verifierWith({ maxOperatorTableStaleness: 10 }), /expired/],
    [verifierWith({}, { maxTableAge: 10 }), /expired/],
    [verifierWith({}, { minStake: 1_001n }), /less than 1001 stake/],
    [verifierWith({ getOperatorInfos: table.operators.slice(1) }), /not in the operator table/],
    [verifierWith({ isTrusted: false }), /does not admit/],
    [verifierWith({ listsStarters: true }), /does not list/],
    [verifierWith({ stopped: true }), /has stopped/],
    [verifierWith({ resumedAt: good.time }), /precedes/],
    [
      verifierWith({ resumedAt: table.referenceTimestamp, latestReferenceTimestamp: table.referenceTimestamp + 1 }),
      /table precedes the guard's resume/,
    ],
    [verifierWith({}, {}, good.time + 61), /more than 60 s old/],
  ] as const) {
    await assert.rejects(verifier.verify(decoded, 60), reason);
  }
  await assert.rejects(verifierWith().verify(decodeProof(find("ecdsa", 2, 4).proof, "ecdsa"), 60), /sign_definition/);
  await assert.rejects(
    verifierWith().verify({ ...decoded, header: { ...decoded.header, time: 2n ** 40n } }, 60),
    /future/,
  );
});

test("a subscription outlasts aggregators that lie, hide a key, hang or restart", async (context) => {
  const later = encodeProof({ ...decoded, header: { ...decoded.header, time: decoded.header.time + 1n } });
  const hidden = json(encodeProof({ ...decoded, entries: [] }));
  const lies = [json(later), json(find("ecdsa", 4, 2).proof), "{", json("0x00")];
  const faulty = await Promise.all([
    ...lies.map((lie) => aggregator(context, (_, response) => response.write(`data: ${lie}\n\n`))),
    aggregator(context, (_, response) => response.write("x".repeat(600_000))),
    aggregator(context, () => {}),
  ]);
  let [requests, hide] = [0, () => {}];
  const hiding = await aggregator(context, (_, response) => {
    hide = () => response.write(`data: ${hidden}\n\n`);
  });
  const restarting = await aggregator(context, (_, response) => {
    if (requests++ === 0) return void response.writeHead(502).end();
    hide();
    setTimeout(() => response.write(`data: ${json(good.proof)}\n\n`.repeat(2)), 20);
  });
  const [values, failed] = [[] as StreamValue[], new Set<string>()];
  const stop = subscribe({
    aggregators: [...faulty, hiding, restarting],
    verifier: verifierWith(),
    keys: ["ETH/USD"],
    onValue: (value) => values.push(value),
    onError: (_, url) => failed.add(url),
  });
  context.after(stop);
  for (let wait = 0; wait < 100 && !values.length; wait++) await new Promise((resolve) => setTimeout(resolve, 300));
  assert.deepEqual(
    values.map(({ time, values }) => [time, ...values]),
    [[good.time, ["ETH/USD", { value: 351_020_000_000n, confidence: 0n }]]],
  );
  assert.deepEqual(failed, new Set([...faulty.slice(0, -1), restarting]));
});

test("a subscription names its chain, and asks for no replay after a rejected value", async (context) => {
  const rejected = encodeProof({ ...decoded, header: { ...decoded.header, time: decoded.header.time + 1n } });
  const queries: string[] = [];
  const url = await aggregator(context, (request, response) => {
    queries.push(request.url?.split("?")[1]?.replace(/keys=[^&]*&|&payload=[^&]*/g, "") ?? "");
    response.end(`data: ${json(queries.length === 1 ? good.proof : rejected)}\n\n`);
  });
  const options = { aggregators: [url], verifier: verifierWith(), keys: ["ETH/USD"], onValue() {} };
  assert.throws(() => subscribe({ ...options, chain: 0 }), /chain ID/);
  context.after(subscribe({ ...options, chain: 8453 }));
  for (let wait = 0; wait < 300 && queries.length < 3; wait++) await new Promise((resolve) => setTimeout(resolve, 100));
  assert.deepEqual(queries, ["chain=8453", `chain=8453&after=${good.time}`, "chain=8453"]);
});

test("a flood of explanations is reported once, and again after a new value", async (context) => {
  const url = await aggregator(context, (_, response) => {
    response.write(": waiting: no value\n".repeat(1_000));
    response.end(`data: ${json(good.proof)}\n: waiting: no table\n`.repeat(3));
  });
  const errors: string[] = [];
  await new Promise((resolve) => {
    const onError = (error: unknown) => errors.push((error as Error).message) === 3 && resolve(0);
    context.after(
      subscribe({ aggregators: [url], verifier: verifierWith(), keys: ["ETH/USD"], onValue() {}, onError }),
    );
  });
  assert.deepEqual(errors, ["no value", "no table", "The aggregator closed the connection."]);
});

test("redirects are refused, failures are explained, and another aggregator is read", async (context) => {
  let followed = 0;
  const target = await aggregator(context, (_, response) => response.end(String(++followed)));
  const redirecting = await aggregator(context, (_, response) => response.writeHead(307, { location: target }).end());
  const refusing = await aggregator(context, (_, response) => response.writeHead(503).end('{"error": "No table."}'));
  const dropping = await aggregator(context, (request) => request.socket.destroy());
  const honest = await aggregator(context, (request, response) => {
    response.end(`${request.url?.includes("/events") ? "data: " : ""}${json(good.proof)}\n`);
  });
  const options = { aggregators: [redirecting, refusing, dropping], verifier: verifierWith(), keys: ["ETH/USD"] };
  await assert.rejects(fetchValue(options), /with a redirect.*\n.*503: No table\.\n.*connection to .* failed/);
  options.aggregators = [redirecting, honest];
  assert.equal((await fetchValue(options)).time, good.time);
  const error = await new Promise((resolve) => {
    const onError = (error: unknown, url: string) => url === redirecting && resolve(error);
    context.after(subscribe({ ...options, onValue() {}, onError }));
  });
  assert.match(String(error), /with a redirect/);
  assert.equal(followed, 0);
});

test("a certificate whose non-signers share one long path is refused", () => {
  const [count, pathWords] = [50, 100];
  const head = [32, 0, 0, 0, 0, 0, 0, 0, 0, 9 * 32, count, ...Array(count).fill(count * 32)];
  const words = [...head, 0, 224, 96, 0, 0, 96, 0, pathWords * 32, ...Array(pathWords).fill(0)];
  const certificate = concat(words.map((word) => toHex(word, { size: 32 })));
  assert.throws(() => readCertificate("bn254", certificate), /same bytes/);
});

test("all keys are checked against the root, and a past value against the time asked for", async (context) => {
  const all = Object.fromEntries(trees.at(-1)?.values.map((leaf) => [leaf.key, leaf]) ?? []);
  const serving = (values: unknown) => aggregator(context, (_, response) => response.end(json(good.proof, values)));
  const [honest, lying] = [await serving(all), await serving({ ...all, zero: { value: "1", confidence: "0" } })];
  const verifier = verifierWith();
  const value = await fetchValue({ aggregators: [lying, honest], verifier, time: good.time - 1, interval: 2 });
  assert.deepEqual([value.values.size, value.values.get("zero")?.value], [7, 0n]);
  const because = (code: string) => (error: AggregateError) => error.errors[0].code === code;
  await assert.rejects(fetchValue({ aggregators: [lying], verifier }), because("not_in_tree"));
  await assert.rejects(fetchValue({ aggregators: [honest], verifier, time: good.time - 1 }), because("bad_time"));
});

test("two URLs in one entry are refused before any request, and a comma alone is not", async (context) => {
  let requests = 0;
  const url = await aggregator(context, (_, response) => {
    requests += 1;
    response.end(json(good.proof));
  });
  const options = { verifier: verifierWith(), keys: ["BTC/USD"], time: good.time };
  for (const rest of [",", ";", " ", "\n", "|", ""].map((mark) => `${mark}${url}`).concat(`,${url.slice(7)}`)) {
    const aggregators = [`${url}/KeyOne${rest}/KeyTwo`];
    const isSafe = (error: Error) => error instanceof RangeError && !error.message.includes("Key");
    await assert.rejects(fetchValue({ ...options, aggregators }), isSafe);
  }
  assert.equal(requests, 0);
  await fetchValue({ ...options, aggregators: [`${url}/eth,base`] });
  assert.equal(requests, 1);
});

test("a time between two ticks names the interval, and an impossible time sends no request", async (context) => {
  let requests = 0;
  const url = await aggregator(context, (_, response) => {
    requests += 1;
    response.end(json(good.proof));
  });
  const options = { aggregators: [url], verifier: verifierWith(), keys: ["BTC/USD"] };
  for (const wrong of [{ time: good.time * 1000 }, { time: good.time + 0.5 }, { time: good.time, interval: 0 }]) {
    await assert.rejects(fetchValue({ ...options, ...wrong }), RangeError);
  }
  assert.equal(requests, 0);
  await assert.rejects(fetchValue({ ...options, time: good.time - 1 }), /`interval` is 1 s/);
  await assert.rejects(fetchValue({ ...options, time: good.time - 5, interval: 5 }), /`interval` is 5 s/);
  await assert.rejects(fetchValue({ ...options, time: good.time + 1, interval: 5 }), /which is before/);
  assert.equal((await fetchValue({ ...options, time: good.time - 4, interval: 5 })).time, good.time);
});

test("calldata carries only the chosen keys", async (context) => {
  const url = await aggregator(context, (_, response) => response.end(json(`${good.proof}ffff`)));
  const value = await fetchValue({ aggregators: [url], verifier: verifierWith(), keys: ["ETH/USD", "BTC/USD"] });
  assert.equal(decodeProof(value.proof, "ecdsa").entries.length, 2);
  assert.throws(() => selectKeys(value, ["funding"]), /does not cover funding/);
  const { args } = decodeFunctionData({
    abi: feedAbi,
    data: updateCall(source.avs, selectKeys(value, ["BTC/USD"])).data,
  });
  assert.deepEqual(args, [[encodeProof({ ...decoded, entries: decoded.entries.slice(0, 1) })]]);
});

test("the JSON of a value has its prices", async (context) => {
  const url = await aggregator(context, (_, response) => response.end(json(good.proof)));
  const value = await fetchValue({ aggregators: [url], verifier: verifierWith(), keys: ["ETH/USD", "BTC/USD"] });
  const written = (of: StreamValue) => JSON.parse(JSON.stringify(of)).values;
  const btc = value.values.get("BTC/USD");
  assert.deepEqual(Object.keys(written(value)), ["ETH/USD", "BTC/USD"]);
  assert.deepEqual(written(selectKeys(value, ["BTC/USD"])), {
    "BTC/USD": { value: `${btc?.value}`, confidence: `${btc?.confidence}` },
  });
  assert.deepEqual(structuredClone(value), value);
});

test("resolvers that ignore `exports`, as in CommonJS projects, find the same files", () => {
  const { main, types, exports } = JSON.parse(readFileSync("package.json", "utf8"));
  assert.deepEqual({ types, default: main }, exports["."]);
});

test("one absent key does not let a faster aggregator hide the others", async (context) => {
  const serving = (proof: Hex, delay: number) =>
    aggregator(context, (request, response) => {
      setTimeout(() => response.end(`${request.url?.includes("/events") ? "data: " : ""}${json(proof)}\n`), delay);
    });
  const aggregators = [await serving(encodeProof({ ...decoded, entries: [] }), 0), await serving(good.proof, 30)];
  const verifier = { ...verifierWith(), async verify() {} };
  const options = { aggregators, verifier, keys: ["ETH/USD", "BTC/USD", "DELISTED"] };
  assert.equal((await fetchValue(options)).values.size, 2);
  const first = await new Promise<StreamValue>((onValue) => context.after(subscribe({ ...options, onValue })));
  assert.equal(first.values.size, 2);
});

test("a subscription reads the trusted version until the policy admits the newest", async (context) => {
  let [admitted, time, pinned] = [1, decoded.header.time, 0];
  const url = await aggregator(context, (request, response) => {
    const version = request.url?.includes(workflowIdOf(source, 1)) ? 1 : 2;
    const next = () => json(encodeProof({ ...decoded, header: { ...decoded.header, version, time: ++time } }));
    if (!request.url?.includes("/events")) return void response.end(next());
    const timer = setInterval(() => response.write(`data: ${next()}\n\n`), 20);
    if (version === 1) pinned++;
    response.on("close", () => {
      clearInterval(timer);
      if (version === 1) pinned--;
    });
  });
  async function verify({ header }: Proof) {
    if (header.version > admitted) throw new StreamError("untrusted", "The policy does not admit the definition.");
  }
  const options = { aggregators: [url], verifier: { ...verifierWith(), verify }, keys: ["ETH/USD"] };
  let seen = 0;
  context.after(subscribe({ ...options, onValue: ({ version }) => (seen = version) }));
  for (let wait = 0; wait < 300 && !seen; wait++) await new Promise((resolve) => setTimeout(resolve, 50));
  assert.deepEqual([seen, pinned], [1, 1]);
  assert.equal((await fetchValue({ ...options, version: 1 })).version, 1);
  assert.equal((await fetchValue(options)).version, 1);
  await assert.rejects(fetchValue({ ...options, version: 2 }), /does not admit/);
  admitted = 2;
  assert.equal((await fetchValue(options)).version, 2);
  for (let wait = 0; wait < 300 && (pinned || seen < 2); wait++)
    await new Promise((resolve) => setTimeout(resolve, 50));
  assert.deepEqual([seen, pinned], [2, 0]);
  const isOther = (error: AggregateError) => error.errors[0].code === "other_stream";
  await assert.rejects(fetchValue({ ...options, version: 3 }), isOther);
  await assert.rejects(fetchValue({ ...options, version: 0 }), /workflow version/);
});
