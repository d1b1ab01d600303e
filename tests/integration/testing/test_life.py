"""`live`, as an author's tests call it."""

import re
import subprocess
import sys
import textwrap

import pytest

from hourglass.operations.project.templates import templates, write_project
from hourglass.testing.life.faults import KINDS

pytestmark = [pytest.mark.processes, pytest.mark.timeout(3_000)]

SPIKE_SEED = 2251
"""A seed whose third episode has a gas spike from its start, and a second fault."""
STORIES = "from hourglass.testing.life import Episode, Fault, live\nfrom test_life import *\n\n"


def create(tmp_path, template="depeg-guard", **edits):
    """`edits` maps a file's stem to a text and its replacement."""
    folder = tmp_path / "service"
    write_project(folder, template)
    for stem, (old, new) in edits.items():
        (file,) = folder.glob(f"{stem}.*")
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))
    return folder


def run(folder, test=None):
    """Run the template's own life, or else `test_own` in a file that imports the template's stories."""
    chosen = "tests/test_life.py"
    if test is not None:
        (folder / "tests/test_own.py").write_text(STORIES + textwrap.dedent(test))
        chosen = "tests/test_own.py::test_own"
    files = {path: path.read_bytes() for path in folder.iterdir() if path.is_file()}
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short", "-p", "no:hypothesispytest", chosen]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert {path: path.read_bytes() for path in folder.iterdir() if path.is_file()} == files
    return done.returncode, done.stdout + done.stderr


def passes(folder, test=None):
    code, output = run(folder, test)
    assert code == 0, output
    return output


def fails(folder, test=None):
    code, output = run(folder, test)
    assert code == 1, output
    return re.sub(r"(?m)^E(   )?", "", output)


@pytest.mark.parametrize("template", templates())
def test_a_new_project_passes_its_life_and_shows_the_report(tmp_path, template):
    assert re.search(
        r"The service has passed [\d.]+ days, with \d+ stories and [1-9]", passes(create(tmp_path, template))
    )


def test_the_guard_pauses_once_under_each_kind_of_fault(tmp_path):
    faults = [(name, kind.lengths_s[len(kind.lengths_s) // 2]) for name, kind in KINDS.items()]
    test = f"""
    def test_own():
        faults = {faults}
        episodes = [Episode(depeg, f"{{day}}d", [Fault(kind, 90, lasts)]) for day, (kind, lasts) in enumerate(faults)]
        report = live(episodes, invariant=pool_is_open)
        assert report.faults.keys() == dict(faults).keys()
        assert report.actions == {{"Pool.pause": len(faults)}}
        assert report.events == len(faults)
        assert 0 < report.bill_wei == 5 * 10**18 - report.left_wei
    """
    passes(create(tmp_path), test)


def test_a_call_that_expires_in_an_outage_is_retried_and_reported(tmp_path):
    test = """
    def test_own():
        assert live([Episode(depeg, faults=[Fault("targets revert", "100s", "12m")])]).retried_events == 1
    """
    assert "you had to retry 1 event" in passes(create(tmp_path), test)


def test_a_failure_is_reduced_to_its_fault_and_the_printed_test_repeats_it(tmp_path):
    # Each event costs more than this limit at 100 gwei.
    folder = create(tmp_path, hourglass=("schedules: {per_day: 1 ether}", "schedules: {per_day: 0.01 ether}"))
    output = fails(
        folder, f"def test_own():\n    live([depeg], invariant=pool_is_open, days=30, seed={SPIKE_SEED})"
    )
    assert "Pool.paused() was not True within 3m. It is False." in output
    assert re.search(r"The story depeg fails with these faults:\n +gas costs 100 gwei for .*\n\n", output)
    assert output.index("Pool.paused() was not True") < output.index("Trying again with fewer stories")
    assert "LargeWithdrawal(amount=250000) matches the trigger" in output
    assert "service is unhealthy" in output
    printed = textwrap.dedent(re.search(r"(?s)( *def test_the_failure.*?live\(episodes.*?\)\n)", output)[1])
    assert printed.count("Episode(") == printed.count("Fault(") == 1
    assert "Pool.paused() was not True within 3m" in fails(
        folder, printed.replace("test_the_failure", "test_own")
    )


def test_a_seed_repeats_a_life(tmp_path):
    test = """
    from hourglass.testing.life.faults import KINDS

    def test_own():
        first, second = (live([depeg], days=3, seed=5) for _ in range(2))
        assert first == second
        assert first.faults.total() >= 2
        assert first.untried_stories == []
        assert {*first.untried_faults, *first.faults} == set(KINDS) != set(first.faults)
    """
    passes(create(tmp_path), test)


def test_a_large_required_stake_and_a_second_operator_set_get_their_operators(tmp_path):
    folder = create(tmp_path, workflow=("hosts=[API]", 'hosts=[API], required_stake="250000 ether"'))
    workflow = folder / "workflow.py"
    workflow.write_text(workflow.read_text().replace('timeout="5m")', 'timeout="5m", operator_set=2)'))
    passes(folder, "def test_own():\n    assert live([depeg], operators=5).actions == {'Pool.pause': 1}")


def test_a_target_that_rejects_the_forwarder_fails_the_launch(tmp_path):
    folder = create(tmp_path, story=('await chain.send(POOL, "setGuardian(address)", FORWARDER)', "pass"))
    assert re.search(r"ConfigError: .*Pool.* rejects", fails(folder))


def test_an_error_of_the_mock_is_not_blamed_on_the_service(tmp_path):
    test = """
    def api(life, request):
        return life.memory["missing"]

    def test_own():
        live([depeg], api=api)
    """
    assert "KeyError: 'missing'\n  (test_own.py, line 6)" in fails(create(tmp_path), test).replace(
        "\n    (", "\n  ("
    )


def test_the_money_must_last_with_the_timers_that_the_life_leaves_out(tmp_path):
    test = """
    async def pay(life):
        await life.top_up("1 ether")

    def test_own():
        assert live([pay], days=10, every="10d").left_wei > 0
        live([two_hours_pass], days=10, every="10d")
    """
    funding = "funding: {deposit: 0.05 ether, per_day: 0.4 ether}\ndev:"
    folder = create(tmp_path, "blank", hourglass=("dev:", funding))
    output = fails(folder, test)
    assert "The deposits of 0.05 ETH have run out by day 11" in output, output
