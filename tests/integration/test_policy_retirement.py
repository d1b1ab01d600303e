"""An upgrade is proposed and never finished. The policy then retires the running version, on a known date."""

import json

import pytest
from integration.published_services import DAY, edit, install_vault, launch, problems, publish, run, service

from hourglass.chain.contracts.builds import Build

__all__ = ["service"]
RETIRED_S = 11 * DAY
"""The template's delay of two days, and the default overlap of nine."""


@pytest.mark.parametrize(
    "after_s",
    [pytest.param(RETIRED_S + 3_600, marks=pytest.mark.soak), RETIRED_S - 3_600],
    ids=["control: after", "an hour before"],
)
async def test_status_announces_that_the_policy_retires_the_running_version(service, monkeypatch, after_s):
    await install_vault(service)
    await launch(service, monkeypatch, "keeper")
    edit(service, "workflow.py", '"1m"', '"2m"')
    output = " ".join((await publish(service)).output.split())
    assert "Run this command again" in output
    assert "the service stops when version 1 retires" in output
    await service.world.advance(after_s)
    found = await problems(service)
    assert any(str(service.named["Policy"]) in text for text in found.values()), list(found)
    assert await notes_about_builds(service) == []
    # Immutable variables do not matter, so the build's runtime code need not be constructed.
    creation = Build("StreamForwarder", "4362441f").contract.bytecode
    runtime = creation[creation.index(b"\xfe\x60\x80") + 1 :][:8_000]
    await service.anvil.rpc.request("anvil_setCode", str(service.named["Forwarder"]), "0x" + runtime.hex())
    assert len(await notes_about_builds(service)) == 1


async def test_a_dry_run_shows_a_pending_proposal_whichever_definition_is_declared(service, monkeypatch):
    async def dry_run():
        shown = json.loads((await publish(service, "--dry-run -o json")).stdout)
        return len(shown["plan"]), shown["pending proposals"]

    await install_vault(service)
    await launch(service, monkeypatch, "keeper")
    assert await dry_run() == (0, [])
    edit(service, "workflow.py", '"1m"', '"2m"')
    await publish(service)
    _, (proposed,) = await dry_run()
    assert "Version 1 retires" in proposed

    edit(service, "workflow.py", '"2m"', '"3m"')
    _, (replaced,) = await dry_run()
    assert "replaces that proposal" in replaced

    edit(service, "workflow.py", '"3m"', '"1m"')
    output = " ".join((await publish(service, "--dry-run")).output.split())
    assert str(service.named["Policy"]) in output
    assert "retires this one" in output
    assert "Nothing differs" not in output

    await service.world.advance(3 * DAY)
    steps, pending = await dry_run()
    assert (steps, pending) == (1, []), "after the admission, the declared definition is proposed again"


async def notes_about_builds(service) -> list[str]:
    (health,) = json.loads((await run(service, "status --check -o json")).stdout)
    return [note for note in health["notes"] if "0.8.0's StreamForwarder" in note]


async def announced(service) -> list[str]:
    """Return the dates in the notes and the problems about the policy."""
    (health,) = json.loads((await run(service, "status --check -o json")).stdout)
    texts = *health["notes"], *(each["detail"] for each in health["problems"])
    return [text.split(" at ")[1].split(". ")[0].rstrip(".") for text in texts if "retires" in text]


@pytest.mark.soak
async def test_a_feeds_date_follows_the_proposal_that_was_admitted_first(service, monkeypatch):
    await install_vault(service)
    await launch(service, monkeypatch, "price-oracle")
    assert await announced(service) == []
    source, dates = (service.folder / "workflow.py").read_text(), []
    for number in range(3):
        (service.folder / "workflow.py").write_text(f"{source}\nEDIT = {number}\n")
        assert "the service stops when version 1 retires" in (await publish(service)).output or number == 2
        dates += await announced(service)
        # The second proposal replaces the first, and is admitted before the third.
        await service.world.advance(DAY + 2 * DAY * number)
    assert dates[0] < dates[1] == dates[2]
    (service.folder / "workflow.py").write_text(source)
    await publish(service)
    assert await announced(service) == []
