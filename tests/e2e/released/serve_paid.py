"""A local network with fees and one operator, of the earlier release whose code this script runs on.

    PYTHONPATH=RELEASE python serve_paid.py WORKFLOW

prints the network's folder, and serves until standard input ends.
"""

import asyncio
import sys

# This program runs with the code of a release, which has these names here.
from hourglass.testing.local_network import NetworkPlan, OperatorPlan, start_local


async def main(workflow: str) -> None:
    """Serve until standard input ends."""
    async with start_local(
        NetworkPlan((OperatorPlan("operator-1", 100, (workflow,)),), fees=True)
    ) as network:
        sys.stdout.write(f"{network.folder}\n")
        sys.stdout.flush()
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
