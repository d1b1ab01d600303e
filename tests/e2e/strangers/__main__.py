"""python -m e2e.strangers: a service runs by itself while a stranger does all that a stranger can. Exit code 1 if the
service suffered."""

import argparse
import asyncio
import logging
import sys
import time
from urllib.request import urlopen

import structlog
from e2e.strangers.attacks import ATTACKS, Attacker
from e2e.strangers.service import ETHER, EVERY_S, Service, running
from rich.console import Console
from rich.table import Table
from support.waiting import TIMEOUT_S

from hourglass.cli.common.signals import run_until_signal

CALM_S = 60.0
"""After the last attack, so that all that is due is done."""
TELL_EVERY_S = 60.0
STRANGERS = "hourglass_aggregator_strangers_ether"


async def attacked(seconds: float, say: Console) -> list[str]:
    """What the service suffered; empty if nothing."""
    async with running() as service:
        attackers = [
            Attacker(name, service, service.network.anvil.accounts[place], attack)
            for place, (name, attack) in enumerate(ATTACKS.items(), 2)
        ]
        await asyncio.sleep(2 * EVERY_S)
        before = await _held_by_the_honest(service)
        begun = time.monotonic()
        async with asyncio.TaskGroup() as group:
            works = [group.create_task(service.watch()), group.create_task(service.happen())]
            works += [group.create_task(attacker.attack_for(seconds)) for attacker in attackers]
            while (passed := time.monotonic() - begun) < seconds + CALM_S:
                await asyncio.sleep(min(TELL_EVERY_S, seconds + CALM_S - passed))
                say.print(f"{time.monotonic() - begun:6.0f} s  {await service.in_words()}")
                if passed >= seconds:
                    works[1].cancel()  # events; their results have time to come
            works[0].cancel()
        say.print(await _costs(service, attackers, before))
        gained = [attacker.name for attacker in attackers if await attacker.lost() < 0]
        return [
            *await service.broken(),
            *(f"somebody gained who {attacker_name}" for attacker_name in gained),
        ]


async def _held_by_the_honest(service: Service) -> dict[str, int]:
    accounts = {
        "aggregators": [aggregator.account.address for aggregator in service.network.aggregators],
        "owner's deposits": [service.timed, service.for_events],
    }
    return {
        name: sum([await service.chain.balance(account) for account in some])
        for name, some in accounts.items()
    }


async def _costs(service: Service, attackers: list[Attacker], before: dict[str, int]) -> Table:
    table = Table(title="What it has cost, in ether")
    for column in ("who", "tries", "refused", "ether"):
        table.add_column(column, justify="left" if column == "who" else "right")
    for attacker in attackers:
        table.add_row(
            attacker.name, str(attacker.tries), str(attacker.refused), f"{await attacker.lost() / ETHER:.6f}"
        )
    for name, now in (await _held_by_the_honest(service)).items():
        table.add_row(name, "", "", f"{(before[name] - now) / ETHER:.6f}")
    table.add_row("of these, aggregators for strangers", "", "", f"{await _spent_on_strangers(service):.6f}")
    return table


async def _spent_on_strangers(service: Service) -> float:
    """The ether that the aggregators count towards their daily limit."""
    found = 0.0
    for aggregator in service.network.aggregators:
        url = f"http://127.0.0.1:{aggregator.process.ready_text}/metrics"
        with await asyncio.to_thread(urlopen, url, timeout=TIMEOUT_S) as answer:
            text = answer.read().decode()
        found += sum(float(line.split()[-1]) for line in text.splitlines() if line.startswith(STRANGERS))
    return found


def main() -> int:
    """Run, tell, and judge."""
    parser = argparse.ArgumentParser(prog="strangers", description=__doc__)
    parser.add_argument("--seconds", type=float, default=300.0, help="how long the attacks go on")
    wish = parser.parse_args()
    # This process's own troubles with the chain are of its own making.
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    say, suffered = Console(highlight=False), ["it was told to stop"]

    async def go() -> None:
        suffered[:] = await attacked(wish.seconds, say)

    asyncio.run(run_until_signal(go()))
    for line in suffered:
        say.print(line)
    say.print(f"{len(suffered)} things went wrong" if suffered else "the service did its work")
    return int(bool(suffered))


if __name__ == "__main__":
    sys.exit(main())
