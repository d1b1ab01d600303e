"""python -m e2e.flood: one member of the bus floods it while the others work. Exit code 1 if they suffered."""

import argparse
import asyncio
import sys

from e2e.flood.run import flooded
from rich.console import Console

from hourglass.cli.common.signals import run_until_signal


def main() -> int:
    """Run, tell, and judge."""
    parser = argparse.ArgumentParser(prog="flood", description=__doc__)
    parser.add_argument("--seconds", type=float, default=600.0, help="how long the member floods")
    wish = parser.parse_args()
    say, broken = Console(highlight=False, soft_wrap=True), ["it was told to stop"]

    async def go() -> None:
        broken[:] = await flooded(wish.seconds, say.print)

    asyncio.run(run_until_signal(go()))
    for line in broken:
        say.print(line)
    say.print(f"{len(broken)} things went wrong" if broken else "the others did not notice")
    return int(bool(broken))


if __name__ == "__main__":
    sys.exit(main())
