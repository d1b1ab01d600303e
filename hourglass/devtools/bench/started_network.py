"""Runs a local network for `hourglass bench throughput`, until standard input is closed.

The arguments are the workflow, the number of operators, the number of aggregators and the block time, or 0 for none.
The first line of output is a JSON object with the network's addresses and process IDs.

The benchmark can run this script with an older version of Hourglass. The script must therefore use only APIs that the
older version also has.
"""

import asyncio
import json
import sys
from importlib import import_module
from importlib.util import find_spec


async def main(spec: str, operators: int, aggregators: int, block_s: int) -> None:
    """Start the network, print its description, and wait until standard input is closed."""
    # Up to 0.7.0, local networks were part of the test kit.
    package = "hourglass.localnet" if find_spec("hourglass.localnet") else "hourglass.testing"
    local = import_module(f"{package}.local_network")
    weights = (400, 250, 150, 120, 80)
    plans = tuple(local.OperatorPlan(f"operator-{n + 1}", weights[n], (spec,)) for n in range(operators))
    timing = {"block_s": block_s, "has_joined_timing": True} if block_s else {}
    async with local.start_local(local.NetworkPlan(plans, aggregators=aggregators, **timing)) as network:
        server = network.nats.process
        started = {
            "rpc_url": network.anvil.rpc_url,
            "state_machine": str(network.deployment.state_machine),
            "account": str(network.deployment.admin.address),
            "chain": network.anvil.pid,
            "bus": None if server is None else server.pid,
            "agents": [node.process.pid for node in network.agents],
            "aggregators": [node.process.pid for node in network.aggregators],
        }
        sys.stdout.write(json.dumps(started) + "\n")
        sys.stdout.flush()
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], *map(int, sys.argv[2:])))
