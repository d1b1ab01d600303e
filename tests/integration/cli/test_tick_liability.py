"""Signers whose tick a feed accepted are liable, even if its definition asks for more stake than the feed."""

from pathlib import Path

import pytest
from integration.cli.test_avs_slashing import start_drill
from integration.cli.test_feed_audit import FORGERS, Oracle, build_workflow, single
from support.guides.avs_launch import start_launch

from hourglass.avs.slashing.tick_liability import choose_terms
from hourglass.certificate.submitted_ticks import find_ticks
from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.delivery.contracts.feed_events import read_versions
from hourglass.workflow.identifiers import BasisPoints

pytestmark = pytest.mark.processes


async def test_raising_a_phase_threshold_keeps_forgers_slashable_if_the_feed_accepts_them(
    tmp_path: Path,
) -> None:
    async with start_launch(tmp_path) as launch, start_drill(launch, {}) as drill:
        oracle = await Oracle.launch(drill, drill.chain, single)
        _, raised, _ = await drill.start(build_workflow(single, tolerance="1%", threshold="80%"))
        (policy,) = await drill.chain.view(load_contract("GuardedStreamFeed"), oracle.feed, "policy")
        folder = launch.file.parent
        options = "--key", str(folder / "owner.key"), "--network", str(folder / "network.yaml")
        await launch.command("policy", "propose", str(policy), "price", *options)
        await drill.pass_time(120)

        # The forgers have 75 % of the stake, and the feed keeps the 66.67 % that it was deployed with.
        tick = ((await drill.chain.head()).timestamp - oracle.run.started_at) // oracle.run.interval_s
        proof = oracle.prove(tick, 5_400, signed_hash=raised.definition_hash, version=2)
        accusing = "signers", await oracle.update(proof), "--feed", str(oracle.feed), "--accuse", "-y"
        ruled = await drill.evidence(*accusing, key="arbiter")
        rulings = [(row["operator"], row["ruling"]) for row in ruled["signers"]]
        assert rulings == [(address, "pending") for address in drill.addresses(FORGERS)]

        # Neither a third party's feed nor a later version makes a minority liable.
        await drill.start(build_workflow(single, tolerance="1%", threshold="51%"))
        versions = await read_versions(drill.chain, oracle.run.source)
        (signed,) = find_ticks(proof, [oracle.run.source])
        feed_thresholds = None, BasisPoints(1), BasisPoints(7_000), BasisPoints(9_000)
        thresholds = [choose_terms(signed, versions, each).threshold for each in feed_thresholds]
        assert thresholds == [8_000, 6_667, 7_000, 8_000]
