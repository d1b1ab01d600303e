"""Registers a project's workflow on a local network, and deploys and connects the `feeds` that the project declares."""

from dataclasses import replace
from math import inf
from pathlib import Path

from hourglass.operations.declared.connected import check_meanings, find_workflow_feeds
from hourglass.operations.declared.feed import DeclaredFeed, with_feeds
from hourglass.operations.declared.feeds import PolicyPlanner
from hourglass.operations.declared.plan import Plan
from hourglass.operations.feeds.site import open_site
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import ProjectConfig, load_project
from hourglass.operations.registration import register
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.release import release_of, with_release


async def register_with_feeds(payer: Payer, workflow: Workflow, folder: Path | None) -> list[DeclaredFeed]:
    """Register a workflow, and return its feeds, which the planner of `release publish` deploys.

    Raises ConfigError if a feed is invalid, or would reject or misread the workflow's values. Raises ChainError.
    """
    payer = replace(payer, project=folder or payer.project)
    project = ProjectConfig() if folder is None else load_project(folder)
    definition = workflow.compile()
    known = {payer.chain.chain_id, *(other.chain_id for other in payer.network.chains)}
    feeds = [
        feed
        for feed in await find_workflow_feeds(payer, project, workflow, definition)
        if feed.chain_id in known
    ]
    await check_meanings(payer, None, definition, feeds)
    latest = await payer.chain.latest_workflow(payer.address, workflow.name)
    if latest is not None and with_release(latest.definition, None) == definition:
        # Schedules need no new version, so keep the release that the latest version may name.
        definition = with_release(definition, release_of(latest.definition))
    await register(payer, with_feeds(definition, feeds), policy_timeout_s=inf)
    for policy, chain_id in dict.fromkeys((feed.config.policy, feed.chain_id) for feed in feeds):
        version = await payer.chain.latest_workflow(payer.address, workflow.name)
        plan = Plan()
        assert version is not None
        assert folder is not None
        users = [feed for feed in feeds if (feed.config.policy, feed.chain_id) == (policy, chain_id)]
        async with open_site(payer, chain_id) as site:
            await PolicyPlanner(plan, project, folder, policy, site, version).add_steps(users)
            await apply_locally(plan, payer)
    return feeds


async def apply_locally(plan: Plan, payer: Payer) -> None:
    """Take a plan's steps without a question, because a local network's ether is worthless, and report its notes."""
    for step in plan.steps:
        if step.apply is not None:
            await step.apply()
    for note in plan.notes:
        payer.progress.note(note)
