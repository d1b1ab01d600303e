/** Reads a stream from several aggregators at once, so that one honest aggregator is enough. */

import { ensure, StreamError } from "./errors.js";
import { workflowIdOf } from "./proofs.js";
import { lowerCaseId } from "./tree.js";
import { parseValue, type StreamValue } from "./values.js";
import type { Verifier } from "./verifier.js";

export interface ReadOptions {
  /** The base URLs of the aggregators' public ports. */
  aggregators: readonly string[];
  verifier: Verifier;
  /** The keys of a keyed stream to read and prove, at most 100. Without it, all keys are read and none is proven. */
  keys?: readonly string[];
  /** The phase's name. It is needed if the workflow has several streams. */
  phase?: string;
  /** The ID of the chain on which proofs are submitted. Aggregators prefer the execution whose table it accepts. */
  chain?: number;
  /** The only workflow version to read. Default: the newest one that is running. */
  version?: number;
  /** The greatest age of a current value, in seconds. Default: 60. Raise it for a stream with a longer interval. */
  maxAge?: number;
}

export interface SubscribeOptions extends ReadOptions {
  /** Receives verified values in order of time, each second once. */
  onValue(value: StreamValue): void;
  /** Receives each failure of one aggregator. The subscription continues. */
  onError?(error: unknown, aggregator: string): void;
}

const DEFAULT_MAX_AGE_S = 60;
/** Any current time in milliseconds is greater. */
const MAX_TIME_S = 1e12;
const MAX_CHOSEN_KEYS = 100;
const MAX_LINE_LENGTH = 512 * 1024;
const RECONNECT_MS = 1_000;
const MAX_RECONNECT_MS = 8_000;
/** Aggregators send a comment every 15 s, so a longer silence means that the connection is dead. */
const SILENCE_MS = 40_000;
const FETCH_TIMEOUT_MS = 10_000;
/** A key's absence is not proven, so a value that lacks a key waits for another aggregator's. */
const MISSING_KEY_GRACE_MS = 250;
/** Buffered lines arrive without a pause, so reading stops for as long as it ran once it has run for this long. */
const SLICE_MS = 5;
/** Work includes waiting for the chain, which must not make an honest aggregator's values late. */
const MAX_PAUSE_MS = 100;
const MAX_EXPLANATION_LENGTH = 400;
const WAITING = ": waiting: ";

/**
 * Follows a stream across workflow versions and reconnects for ever. Returns a function that ends the subscription.
 *
 * While the policy rejects the newest version, it also reads the last accepted version, or else the preceding one.
 */
export function subscribe(options: SubscribeOptions): () => void {
  checkOptions(options);
  const { verifier, maxAge = DEFAULT_MAX_AGE_S } = options;
  const stop = new AbortController();
  const waitForMissingKeys = missingKeyWait(options, (one, other) => one.time === other.time);
  const fallbacks = new Map<string, { version: number; stop: AbortController }>();
  let [lastTime, lastVersion] = [0, 0];

  /** Replaces the second connection to an aggregator with one for `version`, or with none if that is 0. */
  function fallBack(aggregator: string, version: number): void {
    if (fallbacks.get(aggregator)?.version === version) return;
    fallbacks.get(aggregator)?.stop.abort();
    fallbacks.delete(aggregator);
    if (version < 1 || stop.signal.aborted) return;
    const fallback = { version, stop: new AbortController() };
    fallbacks.set(aggregator, fallback);
    void follow(aggregator, { ...options, version }, fallback.stop.signal);
  }

  async function receive(json: string, aggregator: string, asked: ReadOptions): Promise<void> {
    const { proof, value: received } = parseAnswer(json, asked);
    if (received.time <= lastTime) return;
    const isByName = asked.version === undefined;
    try {
      await verifier.verify(proof, maxAge);
    } catch (error) {
      // By name, aggregators serve only the newest running version, even if a trusted one still runs.
      if (isByName && isUntrusted(error)) fallBack(aggregator, Math.min(lastVersion || Infinity, received.version - 1));
      throw error;
    }
    if (isByName) fallBack(aggregator, 0);
    const value = await waitForMissingKeys(received);
    if (value.time <= lastTime || stop.signal.aborted) return;
    [lastTime, lastVersion] = [value.time, value.version];
    // An exception in the callback is the application's, and must not count against the aggregator.
    queueMicrotask(() => options.onValue(value));
  }

  async function follow(aggregator: string, asked: ReadOptions, signal: AbortSignal): Promise<void> {
    // A replay would start with the rejected value again, so the next request asks for the latest one.
    let wasRejected = false;
    for (let delay = RECONNECT_MS; !signal.aborted; delay = Math.min(2 * delay, MAX_RECONNECT_MS)) {
      const report = (error: unknown) => queueMicrotask(() => options.onError?.(error, aggregator));
      try {
        const url = streamUrl(aggregator, "events", asked);
        if (lastTime && !wasRejected) url.searchParams.set("after", String(lastTime));
        let explainedAt: number | undefined;
        for await (const line of readLines(url, signal)) {
          if (line.startsWith(WAITING) && explainedAt === undefined) {
            explainedAt = lastTime;
            report(new StreamError("unavailable", line.slice(WAITING.length, MAX_EXPLANATION_LENGTH)));
          }
          if (!line.startsWith("data:")) continue;
          wasRejected = true;
          await receive(line.slice("data:".length), aggregator, asked);
          wasRejected = false;
          delay = RECONNECT_MS;
          // Only a new value allows another explanation, so that an aggregator cannot flood `onError`.
          if (explainedAt !== lastTime) explainedAt = undefined;
        }
        throw new StreamError("unavailable", "The aggregator closed the connection.");
      } catch (error) {
        if (signal.aborted) return;
        report(error);
      }
      // The random part keeps all readers of a restarted aggregator from returning at once.
      await sleep(delay * (0.5 + Math.random() / 2), signal);
    }
  }

  for (const aggregator of options.aggregators) void follow(aggregator, options, stop.signal);
  return () => {
    stop.abort();
    for (const fallback of fallbacks.values()) fallback.stop.abort();
  };
}

/**
 * Returns the first verified answer of any aggregator: a current value, or the value for the past second `time`.
 *
 * That is the first tick from `time` on, so give the stream's `interval` in seconds if it is not 1. If the policy
 * rejects the newest version, it reads the preceding one. Rejects with an AggregateError of each aggregator's failure.
 */
export async function fetchValue(options: ReadOptions & { time?: number; interval?: number }): Promise<StreamValue> {
  checkOptions(options);
  const { verifier, time, interval = 1, maxAge = DEFAULT_MAX_AGE_S } = options;
  if (time !== undefined && !(Number.isInteger(Number(time)) && time >= 0 && time < MAX_TIME_S)) {
    throw new RangeError(`\`time\` must be a Unix time in whole seconds, not ${time}.`);
  }
  if (!(typeof interval === "number" && interval > 0)) {
    throw new RangeError(`\`interval\` must be the stream's interval in seconds, such as 2, not ${interval}.`);
  }
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(silence(FETCH_TIMEOUT_MS)), FETCH_TIMEOUT_MS);
  const waitForMissingKeys = missingKeyWait(options, () => true);

  async function ask(aggregator: string, asked: ReadOptions): Promise<StreamValue> {
    const url = streamUrl(aggregator, time === undefined ? "latest" : `at/${time}`, asked);
    for await (const line of readLines(url, stop.signal)) {
      const { proof, value } = parseAnswer(line, asked);
      if (time !== undefined) checkTime(value.time, time, interval);
      try {
        await verifier.verify(proof, time === undefined ? maxAge : Infinity);
      } catch (error) {
        if (asked.version !== undefined || value.version <= 1 || !isUntrusted(error)) throw error;
        // If the preceding version fails too, the policy's rejection is the cause to report.
        return await ask(aggregator, { ...asked, version: value.version - 1 }).catch(() => Promise.reject(error));
      }
      return await waitForMissingKeys(value);
    }
    throw new StreamError("unavailable", `${aggregator} sent an empty response.`);
  }

  try {
    return await Promise.any(options.aggregators.map((aggregator) => ask(aggregator, options)));
  } catch (failure) {
    const { errors } = failure as AggregateError;
    const causes = errors.map((error, index) => `\n${options.aggregators[index]}: ${error?.message}`);
    throw new AggregateError(errors, `No aggregator served a valid value.${causes.join("")}`);
  } finally {
    clearTimeout(timer);
    stop.abort();
  }
}

/** No proof states the stream's interval, so only the caller can say how late the first tick from `asked` on may be. */
function checkTime(found: number, asked: number, interval: number): void {
  ensure(found >= asked, "bad_time", `The value is from ${found}, which is before ${asked}.`);
  ensure(
    found < asked + interval,
    "bad_time",
    `The value is from ${found}, ${found - asked} s after ${asked}, but \`interval\` is ${interval} s. ` +
      "If the stream ticks less often, pass its interval in seconds.",
  );
}

function isUntrusted(error: unknown): boolean {
  return error instanceof StreamError && error.code === "untrusted";
}

function parseAnswer(json: string, { verifier, keys, version }: ReadOptions): ReturnType<typeof parseValue> {
  const answer = parseValue(json, verifier.source, keys);
  const found = answer.value.version;
  ensure(found === (version ?? found), "other_stream", `The value is from version ${found}, not ${version}.`);
  return answer;
}

// The rule of hourglass/settings/urls.py. If several URLs were taken for one, the first server would get all keys.
const HOST = String.raw`(?:(?:[\w-]+\.)+[a-z][\w-]+|\d+(?:\.\d+){3}|localhost|\[[\da-f:]+\]|[\w-]+(?=:\d{2}))(?::\d+)?`;
const URL_START = new RegExp(String.raw`^(?:[a-z]+://)?(?:(?!${HOST}["',;|\s])[^/?#@]*@)?`, "i");
const GATEWAY_TARGET = new RegExp(
  String.raw`(?:^[^/?#,;|\s]*/|\?|[?&][^=&?]*=)(?:http|ws)s?://|[?&][^=&?]*=(?:[\w-]+\.)+[a-z]+(?:,${HOST})+(?=&|$)`,
  "gi",
);
const SECOND_URL = new RegExp(
  String.raw`://|^[^/?#]*[,;|\s]|[,;|\s]["']?(?:(?:http|ws)s?:?)?/{0,2}` +
    String.raw`(?:[\w.%-]+:[^,;|\s/@]*@|(?:[\w.%-]+@)?${HOST}[/?]|(?:[\w-]+\.){2,}[a-z]{2})`,
  "i",
);

function checkOptions({ aggregators, keys, chain, version }: ReadOptions): void {
  if (version !== undefined && !(Number.isSafeInteger(version) && version > 0)) {
    throw new RangeError(`\`version\` must be a workflow version, such as 1, not ${version}.`);
  }
  if (chain !== undefined && !(Number.isSafeInteger(chain) && chain > 0)) {
    throw new RangeError(`\`chain\` must be a chain ID, such as 8453, not ${chain}.`);
  }
  if (!aggregators.length) throw new RangeError("`aggregators` is empty: list at least one URL.");
  if (aggregators.some((url) => SECOND_URL.test(url.trim().replace(URL_START, "").replace(GATEWAY_TARGET, "?")))) {
    throw new RangeError(
      "An entry of `aggregators` has several URLs: list each as its own entry. If it is one URL, percent-encode the part that looks like another.",
    );
  }
  if (keys && (!keys.length || keys.length > MAX_CHOSEN_KEYS || keys.some((key) => !key || key.includes(",")))) {
    throw new RangeError(`\`keys\` must list 1 to ${MAX_CHOSEN_KEYS} keys without commas, or be omitted.`);
  }
}

function streamUrl(aggregator: string, route: string, { verifier, keys, phase, chain, version }: ReadOptions): URL {
  const { source } = verifier;
  const name = `${source.creator.toLowerCase()}/${encodeURIComponent(source.workflow)}`;
  const stream = version ? workflowIdOf(source, version) : name;
  const url = new URL(`${aggregator.replace(/\/$/, "")}/streams/${stream}/${route}`);
  // A fixed order lets readers of the same keys share the aggregator's encoding and a CDN's copy.
  if (keys) url.searchParams.set("keys", keys.map(lowerCaseId).sort().join());
  if (phase) url.searchParams.set("phase", phase);
  if (chain) url.searchParams.set("chain", String(chain));
  if (source.payload !== "0x") url.searchParams.set("payload", source.payload);
  return url;
}

async function* readLines(url: URL, signal: AbortSignal): AsyncGenerator<string> {
  signal.throwIfAborted();
  const request = new AbortController();
  const abort = () => request.abort(signal.reason ?? silence(SILENCE_MS));
  let timer = setTimeout(abort, SILENCE_MS);
  signal.addEventListener("abort", abort);
  try {
    const response = await fetch(url, { signal: request.signal, credentials: "omit", redirect: "manual" });
    // A redirect would let the aggregator send a server's requests to any address. Browsers hide its status.
    const isRedirect = response.type === "opaqueredirect" || (response.status >= 300 && response.status < 400);
    ensure(!isRedirect, "unavailable", `${url.origin} answered with a redirect, which is refused. List its final URL.`);
    ensure(response.body, "unavailable", `${url.origin} answered ${response.status} without a body.`);
    const [reader, decoder] = [response.body.getReader(), new TextDecoder()];
    const pause = throttle();
    let rest = "";
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      clearTimeout(timer);
      timer = setTimeout(abort, SILENCE_MS);
      let began = performance.now();
      rest += decoder.decode(chunk.value, { stream: true });
      if (!response.ok) break;
      const lines = rest.split("\n");
      rest = lines.pop() ?? "";
      const fits = (line: string) => line.length <= MAX_LINE_LENGTH;
      ensure(fits(rest) && lines.every(fits), "malformed", `A line exceeds ${MAX_LINE_LENGTH} characters.`);
      for (const line of lines) {
        yield line;
        await pause(began);
        request.signal.throwIfAborted();
        began = performance.now();
      }
      await pause(began);
    }
    if (!response.ok)
      throw new StreamError("unavailable", `${url.origin} answered ${response.status}: ${explain(rest)}`);
    if (rest) yield rest;
  } catch (cause) {
    if (cause instanceof StreamError) throw cause;
    throw new StreamError("unavailable", `The connection to ${url.origin} failed.`, { cause });
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", abort);
    abort();
  }
}

function silence(milliseconds: number): StreamError {
  return new StreamError("unavailable", `The aggregator did not answer within ${milliseconds / 1000} s.`);
}

/** Returns the text of an error response, which is either JSON with the field `error` or plain text. */
function explain(body: string): string {
  const text = body.slice(0, MAX_EXPLANATION_LENGTH);
  try {
    return JSON.parse(text).error ?? text;
  } catch {
    return text;
  }
}

/** Returns a function that counts the time since `began` as work, and pauses after each slice of work. */
function throttle(): (began: number) => Promise<void> {
  let worked = 0;
  return async (began) => {
    worked += performance.now() - began;
    if (worked < SLICE_MS) return;
    await sleep(Math.min(worked, MAX_PAUSE_MS));
    worked = 0;
  };
}

/**
 * Returns a function that delays a verified value that lacks a key, and then returns the waiting value with the most
 * keys that can replace it. If a key is really absent, honest values wait too.
 */
function missingKeyWait(
  { keys, aggregators }: ReadOptions,
  canReplace: (one: StreamValue, other: StreamValue) => boolean,
): (value: StreamValue) => Promise<StreamValue> {
  const held = new Set<StreamValue>();
  return async (value) => {
    if (aggregators.length === 1 || !keys?.some((key) => !value.values.has(key))) return value;
    held.add(value);
    await sleep(MISSING_KEY_GRACE_MS);
    held.delete(value);
    const rivals = [...held].filter((rival) => canReplace(rival, value));
    return rivals.reduce((best, one) => (one.values.size > best.values.size ? one : best), value);
  };
}

/** Ends early on `signal`, because a pending timer would keep Node.js from exiting. */
function sleep(milliseconds: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(wake, milliseconds);
    signal?.addEventListener("abort", wake);
    function wake() {
      clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    }
  });
}
