// Keeps the compiler's output by the hash of the compiler and its input, for all checkouts of one user. Forge's own
// cache belongs to one project folder, so each clone and each test's project would compile for minutes again.
"use strict";

const { createHash } = require("node:crypto");
const fs = require("node:fs");
const { homedir } = require("node:os");
const { join } = require("node:path");
const { gunzipSync, gzipSync } = require("node:zlib");

const FOLDER = join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "hourglass", "solc");
const COMPILER = join(__dirname, "node_modules", "solc", "soljson.js");
const KEPT_MS = 14 * 24 * 3_600_000;

// Returns undefined for a missing or damaged entry. The gzip format has a checksum.
function load(path) {
  try {
    const output = gunzipSync(fs.readFileSync(path)).toString("utf8");
    fs.utimesSync(path, new Date(), new Date());
    return output || undefined;
  } catch {
    return undefined;
  }
}

function store(path, output) {
  fs.mkdirSync(FOLDER, { recursive: true, mode: 0o700 });
  const partial = `${path}.${process.pid}`;
  fs.writeFileSync(partial, gzipSync(output, { level: 1 }));
  fs.renameSync(partial, path);
  for (const entry of fs.readdirSync(FOLDER).map((name) => join(FOLDER, name))) {
    if (fs.statSync(entry, { throwIfNoEntry: false })?.mtimeMs < Date.now() - KEPT_MS) fs.rmSync(entry, { force: true });
  }
}

// `compute` returns the output, and whether it depends on nothing but the request.
exports.cached = function cached(request, compute) {
  const path = join(FOLDER, createHash("sha256").update(fs.readFileSync(COMPILER)).update(request).digest("hex"));
  const found = load(path);
  if (found !== undefined) return found;
  const { output, isReusable } = compute();
  try {
    if (isReusable) store(path, output);
  } catch (error) {
    process.stderr.write(`The compiler's output is not cached: ${error.message}\n`);
  }
  return output;
};
