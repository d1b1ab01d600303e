"""Starts a local network for `hourglass bench throughput`, and ends it with its own standard input.

Run by the Python of the version that is measured, which may be an older one: `python -P started_network.py SPEC 5 1`.
So it uses only what both have. Its first line says, as JSON, where the network is and which process does what.
"""

import asyncio
import json
import sys


async def main(spec: str, operators: int, aggregators: int) -> None:
    """Until nobody needs it any more."""
    from hourglass.testing.local_network import NetworkPlan, OperatorPlan, start_local

    weights = (400, 250, 150, 120, 80)
    plans = tuple(OperatorPlan(f"operator-{n + 1}", weights[n], (spec,)) for n in range(operators))
    async with start_local(NetworkPlan(plans, aggregators=aggregators)) as network:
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
