"""The rate at which a console page reloads. The server's events and the page's script both run on virtual time."""

import asyncio
import json
import shutil
import subprocess
from pathlib import Path

import pytest
from support.system_tools import unavailable

from aggregator.console import routes
from hourglass.testing.virtual_time import run_simulated

SCRIPT = Path(routes.__file__).with_name("assets") / "console.js"
WATCHED_MS, RESPONSE_MS = 8_000, 500
BLANK_PAGE = """
const { script, changesMs, watchedMs, responseMs } = JSON.parse(fs.readFileSync(0));
const timers = [], listeners = {}, nothing = () => null;
let now = 0, requests = 0;
const after = (run, ms) => timers.push({ run, at: now + Math.max(1, Math.round(ms)) });
const element = { dataset: {}, classList: { toggle: nothing }, addEventListener: nothing };
vm.runInNewContext(script, {
  document: {
    ...element, body: element, documentElement: element, querySelector: () => element, getElementById: nothing,
  },
  location: {},
  performance: { now: () => now },
  setTimeout: after,
  setInterval: nothing,
  AbortSignal: { timeout: nothing },
  DOMParser: class { parseFromString = () => ({ getElementById: nothing }) },
  EventSource: class { addEventListener = (name, listener) => (listeners[name] = listener) },
  fetch: () => (requests++, new Promise((resolve) => after(() => resolve({ ok: true, text: nothing }), responseMs))),
});
for (const at of changesMs) after(listeners.change, at);
(async () => {
  for (; now < watchedMs; now++) {
    for (const timer of timers.filter(({ at }) => at === now)) {
      timer.run();
      await new Promise(setImmediate);
    }
  }
  process.stdout.write(String(requests));
})();
"""


async def change_event_times_ms() -> list[float]:
    """Return the times of the server's events while the aggregator's state changes ten times a second."""
    loop, changed, times = asyncio.get_running_loop(), asyncio.Event(), []
    for at_ms in range(0, WATCHED_MS, 100):
        loop.call_later(at_ms / 1_000, changed.set)
    while (await routes._next_event(changed)).startswith(b"event: change"):
        times.append(1_000 * loop.time())
    return times


@pytest.mark.processes
def test_a_page_that_takes_half_a_second_reloads_2_to_6_times_in_8_s() -> None:
    node = shutil.which("node") or unavailable("Node.js is not installed")
    scenario = {
        "script": SCRIPT.read_text("utf-8"),
        "changesMs": run_simulated(change_event_times_ms, seed=0),
        "watchedMs": WATCHED_MS,
        "responseMs": RESPONSE_MS,
    }
    requests = subprocess.check_output([node, "-e", BLANK_PAGE], input=json.dumps(scenario), text=True)
    assert 2 <= int(requests) <= 6
