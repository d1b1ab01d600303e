"""The projects that have a life, each with its template's own stories and further ones."""

import os
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial, update_wrapper
from pathlib import Path

import yaml
from support.chain.foundry import COMPILER, forge
from support.guides.pages import uncomment_funding

from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import LOCAL_CHAIN, PROJECT
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_file
from hourglass.testing.life.project import Project
from life.launch import CLAIMS, TWO_CHAINS, write_claims_project
from life.real import stories
from life.real.judge import open_judge
from life.two_chains import service as two_chains
from life.two_chains.judge import open_two_chain_judge

OWN_STORIES = "tests/test_life.py"
CLAIMS_STORY = """
from hourglass import contract_address


async def prepare(chain):
    await chain.send(contract_address("Cover"), "setResponder(address)", contract_address("Forwarder"))
"""


def edit_settings(folder, change):
    """Let a function change the contents of `hourglass.yaml`."""
    settings = yaml.safe_load((folder / PROJECT).read_text())
    change(settings)
    (folder / PROJECT).write_text(yaml.safe_dump(settings, sort_keys=False))


def write_template(folder, name):
    write_project(folder, name)
    (folder / PROJECT).write_text(uncomment_funding((folder / PROJECT).read_text()))


def write_markets(folder, _name):
    def keep_only_markets(settings):
        del settings["feeds"], settings["policies"]["Policy"], settings["funding"]["gas"]
        settings["workflows"] = ["markets.py"]

    write_project(folder, "price-oracle")
    edit_settings(folder, keep_only_markets)
    (folder / OWN_STORIES).unlink()


def write_claims(folder, _name):
    def complete(settings):
        settings["stand_ins"] = {"Cover": ["Cover"]}
        settings["funding"]["schedules"] = {"per_day": "1 ether"}  # The default allows one start at 100 gwei.

    write_claims_project(folder)
    edit_settings(folder, complete)
    (folder / "story.py").write_text(CLAIMS_STORY)
    build_cover(folder)


def write_two_chains(folder, _name):
    two_chains.write_project(folder)
    build_cover(folder)


def build_cover(folder):
    (folder / "contracts").mkdir()
    shutil.copy(Path(__file__).with_name("Cover.sol"), folder / "contracts")
    subprocess.run([forge(), "build"], cwd=folder, env=os.environ | COMPILER, capture_output=True, check=True)


def bind(story, template):
    """Turn one of the further stories into a story for `live`."""
    return update_wrapper(partial(story, template=template), story)


@dataclass(frozen=True)
class Service:
    further_stories: tuple = ()
    repeats: int = 1
    """How often each of the template's own stories comes for one play of a further story."""
    write: Callable = write_template
    invariant: Callable | None = None
    api: Callable | None = None
    load_project: Callable = Project.load
    open_judge: Callable = open_judge

    def load_stories(self, folder):
        """Return the stories, the invariant, and the module with the template's own."""
        template = None
        own = []
        options = {}

        def record_life(stories, **stated):
            own.extend(stories)
            options.update(stated)

        if (folder / OWN_STORIES).exists():
            with fresh_imports(folder, LOCAL_CHAIN):
                template = load_file(folder / OWN_STORIES)
            template.live = record_life
            (test,) = (value for name, value in vars(template).items() if name.startswith("test_"))
            test()
        bound = {story: bind(story, template) for story in self.further_stories}
        further = [bound[story] for story in self.further_stories]
        return [*own * self.repeats, *further], options.get("invariant", self.invariant), template


SERVICES = {
    "blank": Service((stories.next_occurrence_has_a_result,)),
    "keeper": Service((stories.six_auctions_end,)),
    "depeg-guard": Service(
        (stories.depeg_follows_false_alarms, stories.withdrawals_go_on_until_the_pause), 2
    ),
    "security-monitor": Service((stories.thief_strikes_twice,)),
    "yield": Service(),
    "governance": Service((stories.vote_lasts_an_hour, stories.vote_outlasts_an_attempt)),
    "fraud-desk": Service((stories.thief_hides_among_customers,), 2),
    "price-oracle": Service(
        (
            *[stories.price_keeps_moving] * 9,
            stories.price_stays_for_an_hour,
            stories.market_slides_and_crashes,
        ),
        4,
    ),
    "markets": Service((stories.trader_brings_new_prices,), write=write_markets),
    CLAIMS: Service(
        (stories.claim_is_opened, stories.three_claims_come_in_one_block),
        write=write_claims,
        invariant=stories.each_claim_is_answered_once,
        api=stories.answer_weather,
    ),
    TWO_CHAINS: Service(
        (two_chains.claim_follows_a_new_table, two_chains.three_claims_precede_a_new_table),
        write=write_two_chains,
        invariant=two_chains.each_claim_is_answered_once,
        load_project=two_chains.TwoChainProject.load,
        open_judge=open_two_chain_judge,
    ),
}
