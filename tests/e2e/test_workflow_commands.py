"""What authors and initiators do with the command: check, draw, register, trigger, approve, cancel."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from support.commands import Shell, error_message, local_network, run
from support.waiting import eventually_blocking

from hourglass.certificate.ecdsa import address_of

pytestmark = pytest.mark.network


GATES = Path(__file__).parent / "workflows" / "gates.py"
ALICE, BOB, MALLORY = (bytes([number]) * 32 for number in (0xA1, 0xB0, 0x66))
ADMIN = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266"
"""anvil's first account, which the network's file names."""
STRANGER = "0x" + "5a" * 20


@pytest.fixture(scope="module")
def shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    folder = tmp_path_factory.mktemp("network")
    with local_network(folder, f"{GATES}:gates") as opened:
        for name, secret in (("alice", ALICE), ("bob", BOB), ("mallory", MALLORY)):
            opened.file(f"{name}.key", secret.hex())
        yield opened


def rules(report: dict[str, Any], severity: str) -> list[tuple[str | None, str]]:
    """What was found of this severity: phases and rules."""
    overall = [(None, finding["rule"]) for finding in report["findings"] if finding["severity"] == severity]
    return overall + [
        (phase["name"], finding["rule"])
        for phase in report["phases"]
        for finding in phase["findings"]
        if finding["severity"] == severity
    ]


def started(shell: Shell) -> str:
    """A new execution of `gates`, whose first phase waits."""
    shell.run_json("workflow", "register", f"{GATES}:gates", "--trigger-source", ADMIN)
    executed = shell.run_json("workflow", "execute", "gates", "--no-wait")
    execution: str = executed["execution"]
    return execution


def wait_until(shell: Shell, execution: str, phase: int, status: str) -> dict[str, Any]:
    def row_with_status() -> Any:
        row = shell.run_json("status", execution)[phase]
        return row["status"] == status and row

    return eventually_blocking(row_with_status, f"status {status} of phase {phase}")


# ── validate, without a network ───────────────────────────────────────────────────────────────────────


def test_a_definition_alone_is_checked_without_a_network(tmp_path: Path) -> None:
    finished = run("workflow", "validate", f"{GATES}:gates", cwd=tmp_path)
    assert finished.returncode == 0, finished.stderr
    assert "! Its threshold is none" in finished.stdout
    assert "no network was given" in finished.stdout
    assert "0 errors, 3 warnings." in finished.stdout


def test_a_workflow_that_does_not_load_or_a_network_that_is_not_there_is_a_mistake_in_the_command(
    tmp_path: Path,
) -> None:
    assert "nothing.py does not load" in error_message(
        run("workflow", "validate", "nothing.py:x", cwd=tmp_path)
    )
    missing = run("workflow", "validate", f"{GATES}:gates", "-n", "nowhere.yaml", cwd=tmp_path)
    assert "nowhere.yaml: No such file" in error_message(missing)
    address = run("workflow", "validate", f"{GATES}:gates", "--trigger-source", "0x12", cwd=tmp_path)
    assert "'0x12' is not an address" in error_message(address)


# ── validate, with one ────────────────────────────────────────────────────────────────────────────────


def test_a_network_says_whether_its_operator_sets_can_do_the_work(shell: Shell) -> None:
    report = shell.run_json("workflow", "validate", f"{GATES}:gates", "--trigger-source", ADMIN)
    assert report["valid"]
    assert rules(report, "warning") == [("price", "any_stake"), ("release", "one_can_stop_it")]
    assert [phase["operator set"][-2:] for phase in report["phases"]] == ["/1", "/1"]
    texts = [finding["text"] for finding in report["phases"][1]["findings"]]
    assert "3 of 5 operators can form a quorum." in texts
    shown = shell.run("workflow", "validate", f"{GATES}:gates").stdout
    assert "can't be met without operator-1." in shown, "operators by their names"


def test_a_workflow_that_no_operator_serves_is_a_warning_before_and_after_it_is_registered(
    shell: Shell,
) -> None:
    report = shell.run_json("workflow", "validate", f"{GATES}:gates")
    assert "served" in [finding["rule"] for finding in report["findings"]]
    new = shell.file("new.py", GATES.read_text("utf-8").replace('Workflow("gates"', 'Workflow("new-gates"'))
    report = shell.run_json("workflow", "validate", f"{new}:gates")
    assert (None, "nobody_serves") in rules(report, "warning")
    finished = shell.run("workflow", "register", f"{new}:gates")
    assert finished.returncode == 0
    assert "No operator of set" in finished.stderr
    assert "No operator of set" not in shell.run("workflow", "register", f"{GATES}:gates").stderr


def test_definition_that_would_revert_is_reported_before_sending(shell: Shell) -> None:
    report = shell.run_json("workflow", "validate", f"{GATES}:demanding", code=1)
    assert rules(report, "error") == [("rich", "RequiredStakeNotMet"), ("nowhere", "TableMissing")]
    assert report["costs"]["register gas"] is None
    assert "RequiredStakeNotMet" in shell.run_failing("workflow", "register", f"{GATES}:demanding")


def test_unauthorized_registration_names_the_role_to_request(shell: Shell) -> None:
    report = shell.run_json("workflow", "validate", f"{GATES}:gates", "--creator", STRANGER, code=1)
    assert rules(report, "error") == [(None, "AccessControlUnauthorizedAccount")]
    assert "authorizeWorkflowCreator" in report["findings"][0]["text"]


def test_registration_cost_estimate_matches_the_actual_cost(shell: Shell) -> None:
    before = shell.run_json("workflow", "validate", f"{GATES}:gates", "--trigger-source", ADMIN)
    after = shell.run_json("workflow", "register", f"{GATES}:gates", "--trigger-source", ADMIN, "--again")
    assert after["gas used"] == pytest.approx(before["costs"]["register gas"], rel=0.02)
    assert before["costs"]["execute gas"] > 100_000
    assert before["costs"]["fees"] is None, "there is no vault"


# ── status and logs, for programs ─────────────────────────────────────────────────────────────────────


def test_a_program_goes_on_where_it_was_with_results_whole(shell: Shell) -> None:
    execution = started(shell)
    known = shell.run_json("status")[-1]["cursor"]
    told = shell.run_json("logs", execution)
    assert "PhaseCompleted" not in {row["what"] for row in told}
    shell.run_json("workflow", "trigger", execution, "price", "--price", "5001")
    wait_until(shell, execution, 0, "COMPLETED")
    new = shell.run_json("logs", execution, "--since", told[-1]["cursor"])
    assert [row["what"] for row in new if row["source"] == "chain"][:2] == [
        "ConditionalTriggerActivated",
        "PhaseCompleted",
    ]
    assert not {json.dumps(row | {"cursor": ""}) for row in told} & {
        json.dumps(row | {"cursor": ""}) for row in new
    }
    (done,) = (row for row in new if row["what"] == "PhaseCompleted")
    assert int(done["data"]["result"], 16) == 5_001
    (changed,) = shell.run_json("status", "--since", known)
    assert (changed["execution"], int(changed["result"], 16)) == (execution, 5_001)
    assert shell.run_json("status", "--since", changed["cursor"]) == []


# ── graph ─────────────────────────────────────────────────────────────────────────────────────────────


def test_a_workflow_is_drawn_alike_from_its_code_by_its_name_and_by_its_id(shell: Shell) -> None:
    registered = shell.run_json("workflow", "register", f"{GATES}:gates")
    drawn = shell.run("workflow", "graph", f"{GATES}:gates").stdout
    assert drawn.splitlines()[3] == "flowchart TD"
    assert "p0 --> p1" in drawn
    assert shell.run("workflow", "graph", "gates").stdout == drawn
    assert shell.run("workflow", "graph", registered["workflow id"]).stdout == drawn


def test_a_picture_is_written_to_a_file(shell: Shell) -> None:
    finished = shell.run("workflow", "graph", f"{GATES}:gates", "--format", "svg", "--out", "gates.svg")
    assert (finished.returncode, finished.stdout) == (0, "")
    root = ElementTree.parse(shell.folder / "gates.svg").getroot()
    assert root.tag.endswith("svg")
    assert "gates.svg/x" in shell.run_failing("workflow", "graph", f"{GATES}:gates", "--out", "gates.svg/x")


def test_a_workflow_that_nobody_registered_cannot_be_drawn(shell: Shell) -> None:
    assert "has registered no workflow 'nothing'" in shell.run_failing("workflow", "graph", "nothing")
    assert "No workflow has the id 0x0101" in shell.run_failing("workflow", "graph", "0x" + "01" * 32)
    assert "No workflow has the id 0xzzzz" in shell.run_failing("workflow", "graph", "0x" + "zz" * 32)


# ── trigger and approve ───────────────────────────────────────────────────────────────────────────────


def test_a_source_opens_a_gate_with_a_price_and_the_next_with_approvals(shell: Shell) -> None:
    execution = started(shell)
    assert "TriggerNotMet" in shell.run_failing("workflow", "trigger", execution, "price", "--price", "5000")
    opened = shell.run_json("workflow", "trigger", execution, "price", "--price", "5001")
    assert int(opened["data"], 16) == 5_001
    assert int(wait_until(shell, execution, 0, "COMPLETED")["result"], 16) == 5_001

    files = []
    for name, secret in (("alice", ALICE), ("bob", BOB)):
        signed = shell.run("workflow", "approve", execution, "release", "--key", f"{name}.key", "-o", "json")
        files.append(signed.stdout)
        assert f'"signer": "{address_of(secret)}"' in signed.stdout
    one = shell.file("one", files[0])
    alone = shell.run_failing(
        "workflow", "trigger", execution, "release", "--price", "11", "--approvals", one
    )
    assert "TriggerNotMet" in alone
    both = shell.file("both", "".join(reversed(files)))
    shell.run_json("workflow", "trigger", execution, "1", "--price", "11", "--approvals", both)
    wait_until(shell, execution, 1, "COMPLETED")


def test_exported_execution_replays_without_a_network(shell: Shell, tmp_path: Path) -> None:
    execution = started(shell)
    shell.run_json("workflow", "trigger", execution, "price", "--price", "5001")
    wait_until(shell, execution, 0, "COMPLETED")
    file = tmp_path / "gates.recording"
    written = shell.run_json("export", execution, str(file))
    assert (written["file"], written["bytes"]) == (str(file), file.stat().st_size)
    assert written["messages"] > 0
    replayed = run("replay", str(file), "-o", "json", cwd=tmp_path)
    assert replayed.returncode == 0, replayed.stdout + replayed.stderr
    found = json.loads(replayed.stdout)
    first = {row["what"]: row["verdict"] for row in found if row["phase"] in (None, 0)}
    assert first == dict.fromkeys(("definition", "inputs", "signatures", "decision", "certificate"), "exact")
    named = [row["what"] for row in shell.run_json("replay", execution[2:10])]
    assert named[0] == "definition", "as other commands take an execution: by the digits that it begins with"
    again = run("replay", str(file), "--handlers", f"{GATES}:gates", "-o", "json", cwd=tmp_path)
    assert [row["verdict"] for row in json.loads(again.stdout)] == ["exact"]


def test_a_trigger_takes_complete_data_as_it_is(shell: Shell) -> None:
    execution = started(shell)
    data = "0x" + (6_000).to_bytes(32, "big").hex()
    opened = shell.run_json("workflow", "trigger", execution, "price", "--data", data)
    assert opened["data"] == data


def test_only_a_source_triggers_and_only_a_listed_signer_approves(shell: Shell) -> None:
    execution = started(shell)
    theirs = ("--price", "5001", "--key", "mallory.key")
    assert "NotATriggerSource" in shell.run_failing("workflow", "trigger", execution, "price", *theirs)
    shell.run_json("workflow", "trigger", execution, "price", "--price", "5001")
    wait_until(shell, execution, 0, "COMPLETED")
    refused = shell.run_failing("workflow", "approve", execution, "release", "--key", "mallory.key")
    assert f"{address_of(MALLORY)} is not an approver of phase" in refused


def test_a_trigger_that_cannot_be_is_rejected_with_the_reason(shell: Shell) -> None:
    execution = started(shell)
    trigger = ("workflow", "trigger", execution)
    assert "has no phase 'prize'; it has 'price', 'release'" in shell.run_failing(
        *trigger, "prize", "--price", "1"
    )
    assert "'release' has not started yet" in shell.run_failing(*trigger, "release", "--price", "1")
    assert "TriggerDataMalformed" in shell.run_failing(*trigger, "price", "--data", "0x01")
    assert "does not fit into an int256" in shell.run_failing(*trigger, "price", "--price", str(2**255))
    nobody = ("workflow", "trigger", "0x" + "00" * 32, "price", "--price", "1")
    assert "The chain has no execution" in shell.run_failing(*nobody)


# ── cancel ────────────────────────────────────────────────────────────────────────────────────────────


def test_only_who_started_an_execution_cancels_it_and_only_while_it_runs(shell: Shell) -> None:
    execution = started(shell)
    theirs = shell.run_failing("workflow", "cancel", execution, "--key", "mallory.key")
    assert "NotTheInitiator" in theirs
    assert shell.run_json("workflow", "cancel", execution)["status"] == "CANCELLED"
    assert "was cancelled" in shell.run_failing("workflow", "cancel", execution)
    late = shell.run_failing("workflow", "trigger", execution, "price", "--price", "5001")
    assert "was cancelled" in late


# ── without a vault ───────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("command", [("show",), ("claim", "0x" + "01" * 32), ("withdraw",)], ids=" ".join)
def test_without_a_fee_vault_there_is_nothing_to_show_claim_or_withdraw(
    shell: Shell, command: tuple[str, ...]
) -> None:
    assert "has no fee vault: it neither charges fees nor pays rewards" in shell.run_failing("fees", *command)
