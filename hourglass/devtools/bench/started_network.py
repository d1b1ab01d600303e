"""Runs a local network for `hourglass bench throughput` until standard input is closed.

The script runs under the interpreter of the measured version, which may be older: `python -P started_network.py SPEC 5
1`. It must therefore use only APIs that both versions have. Its first output line is a JSON object with the network's
addresses and process IDs.
"""

import asyncio
import json
import sys


async def main(spec: str, operators: int, aggregators: int) -> None:
    """Start the network, print its description, and wait until standard input is closed."""
    from hourglass.testing.local_network import NetworkPlan, OperatorPlan, start_local_network

    weights = (400, 250, 150, 120, 80)
    plans = tuple(OperatorPlan(f"operator-{n + 1}", weights[n], (spec,)) for n in range(operators))
    async with start_local_network(NetworkPlan(plans, aggregators=aggregators)) as network:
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
    asyncio.run(main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3])))
