"""Runs one life of a service on the real contracts, and returns the verdict."""

from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from hourglass.bls.signatures import default_backend
from hourglass.chain.tables.operator_sets import TABLE_UPDATE_INTERVAL_S
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.testing.life import Episode, Fault
from hourglass.testing.life.running import Failure, Script, run_once
from hourglass.testing.life.telling import describe_error
from hourglass.testing.life.world import Setting
from life.launch import BLOCK_S, DAY, OPERATORS, WEEK
from life.real.services import SERVICES, bind

EVERY_S = 3 * DAY
"""A life of 90 days then has about as many stories as there are kinds of faults."""


def run_life(name, days=0, seed=0, tables="own", episodes=(), operators=OPERATORS, trace=None):
    """Run a life until its end, or until a story or one of the checks of `live` fails.

    `episodes` replace the seed's plan. Each is a story's name or a further story, followed by the
    arguments of each of its faults.
    """
    service = SERVICES[name]
    with (
        TemporaryDirectory() as parent,
        service.open_judge(tables, seed, trace) as judge,
        _installed(judge, tables),
    ):
        folder = Path(parent, "service")
        service.write(folder, name)
        setting = Setting(service.load_project(folder), operators, None)
        stories, invariant, template = service.load_stories(folder)
        by_name = {story.__name__: story for story in stories}
        stated = [
            Episode(by_name.get(story) or bind(story, template), 0, [Fault(*fault) for fault in faults], seed)
            for story, *faults in episodes
        ]
        script = Script(seed, round(days * DAY), invariant, service.api, stated, stories, EVERY_S)
        outcome = run_once(setting, script, lambda _time: None, judge)
    if isinstance(outcome, Failure):
        lines = describe_error(outcome.error), *outcome.timeline, *outcome.status
        judge.verdict.add_fault("failed", outcome.at, "\n    ".join(lines))
    return judge.verdict


@contextmanager
def _installed(judge, tables):
    with (
        judge.alerts.installed(),
        # The audit of feeds would need several polls for the blocks of a skip.
        patch("aggregator.extensions.delivery.audit.feed_logs.MAX_BLOCKS", 7 * DAY // BLOCK_S),
        # A local chain has no transporter, so nodes would expect no table.
        patch.dict(TABLE_UPDATE_INTERVAL_S, {LOCAL_CHAIN: WEEK} if tables == "eigenlayer" else {}),
        # Nobody forges, so only the contracts check pairings.
        patch.object(default_backend(), "pairing_is_one", lambda _: True),
    ):
        yield
