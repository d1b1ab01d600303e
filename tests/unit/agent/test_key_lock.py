"""One process for one key: a second one is told which process has it, and a dead one holds nothing."""

import errno
import os
import stat
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
from support import samples

from agent.signer.key_lock import get_lock_time, lock_keys
from agent.signer.signer import OperatorKeys
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId

HOLDER = """
import sys
from pathlib import Path
from support import samples
from agent.signer.key_lock import get_lock_time, lock_keys
with lock_keys(samples.operator_keys(0), 1, Path(sys.argv[1])):
    print("held", flush=True)
    sys.stdin.read()
"""


@pytest.mark.processes
def test_a_second_process_is_rejected_and_told_which_one_has_the_key(tmp_path: Path) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", HOLDER, str(tmp_path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])},
    ) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == "held\n"
        with (
            pytest.raises(ConfigError, match=f"process {holder.pid}") as refused,
            lock_keys(samples.operator_keys(0), 1, tmp_path),
        ):
            pass
        assert refused.value.reason is Reason.KEY_IN_USE
        holder.kill()
    with lock_keys(samples.operator_keys(0), 1, tmp_path):
        pass  # However it died, its locks went with it.


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere nobody heeds it")
def test_who_clears_temporary_files_away_leaves_a_lock_that_is_held(tmp_path: Path) -> None:
    """systemd removes what nobody has touched for days, locked or not; a file with the sticky bit it leaves alone."""
    with lock_keys(samples.operator_keys(0), 1, tmp_path):
        locks = list(tmp_path.iterdir())
        assert locks
        assert all(lock.stat().st_mode & stat.S_ISVTX for lock in locks)


def test_one_shared_bls_key_blocks_a_second_process(tmp_path: Path) -> None:
    mine, other = samples.operator_keys(0), samples.operator_keys(1)
    copied = OperatorKeys(other.operator, mine.bls)
    with (
        lock_keys(mine, 1, tmp_path),
        pytest.raises(ConfigError, match="BLS key"),
        lock_keys(copied, 1, tmp_path),
    ):
        pass


def test_other_operators_keys_are_nobodys_business(tmp_path: Path) -> None:
    with lock_keys(samples.operator_keys(0), 1, tmp_path), lock_keys(samples.operator_keys(1), 1, tmp_path):
        pass


OTHER_AVS = OperatorSetId(Address(b"\xb6" * 20), samples.SET.number)


@pytest.mark.parametrize("is_cold", [True, False])
def test_one_operator_runs_a_process_for_each_avs_and_chain(tmp_path: Path, is_cold: bool) -> None:
    first = samples.cold_keys(0) if is_cold else samples.operator_keys(0)
    other_avs = replace(first, bls={OTHER_AVS: samples.operator_keys(1).bls[samples.SET]})
    other_chain = replace(first, bls=samples.operator_keys(2).bls)
    with (
        lock_keys(first, 1, tmp_path),
        lock_keys(other_avs, 1, tmp_path),
        lock_keys(other_chain, 2, tmp_path),
    ):
        assert get_lock_time(other_avs.public_keys.values(), tmp_path) is not None
    assert get_lock_time(other_avs.public_keys.values(), tmp_path) is None


def test_one_signing_key_cannot_serve_two_avss_from_two_processes(tmp_path: Path) -> None:
    first = samples.cold_keys(0)
    second = replace(first, bls={OTHER_AVS: first.bls[samples.SET]})
    with (
        lock_keys(first, 1, tmp_path),
        pytest.raises(ConfigError, match="BLS key"),
        lock_keys(second, 2, tmp_path),
    ):
        pass


@pytest.mark.parametrize(
    "second",
    [
        OperatorKeys(samples.OPERATORS[0], samples.operator_keys(1).bls),
        OperatorKeys(samples.OPERATORS[0], ecdsa={samples.SET: samples.AGGREGATORS[0]}),
    ],
)
def test_a_second_process_with_another_key_for_the_same_set_is_rejected(
    tmp_path: Path, second: OperatorKeys
) -> None:
    with (
        lock_keys(samples.operator_keys(0), 1, tmp_path),
        pytest.raises(ConfigError, match=f"operator {samples.OPERATORS[0]} in") as refused,
        lock_keys(second, 1, tmp_path),
    ):
        pass
    assert refused.value.reason is Reason.KEY_IN_USE


def test_key_used_for_two_purposes_does_not_deadlock(tmp_path: Path) -> None:
    mine = samples.operator_keys(0)
    assert mine.account is not None
    twice = OperatorKeys(
        mine.account, {**mine.bls, samples.SET: next(iter(mine.bls.values()))}, {samples.SET: mine.account}
    )
    with lock_keys(twice, 1, tmp_path):
        pass


def test_of_many_that_come_and_go_never_two_have_it(tmp_path: Path) -> None:
    holders, most, had = 0, 0, 0

    def try_often(_: int) -> None:
        nonlocal holders, most, had
        for _ in range(200):
            with suppress(ConfigError), lock_keys(samples.operator_keys(0), 1, tmp_path):
                holders += 1
                most = max(most, holders)
                had += 1
                holders -= 1

    with ThreadPoolExecutor(8) as threads:
        list(threads.map(try_often, range(8)))
    assert most == 1
    assert had > 8


def test_no_link_is_followed_to_somebody_elses_file(tmp_path: Path) -> None:
    with lock_keys(samples.operator_keys(0), 1, tmp_path):
        locks = list(tmp_path.iterdir())
    assert locks
    assert list(tmp_path.iterdir()) == [], "nothing is left behind"
    victim = tmp_path / "victim"
    victim.write_text("precious")
    for lock in locks:
        lock.symlink_to(victim)
    with pytest.raises(ConfigError, match="another user"), lock_keys(samples.operator_keys(0), 1, tmp_path):
        pass
    assert victim.read_text() == "precious"


def test_a_folder_that_is_not_there_is_named_and_no_other_process_blamed(tmp_path: Path) -> None:
    with (
        pytest.raises(ConfigError, match=f"the folder {tmp_path / 'locks'} does not exist") as refused,
        lock_keys(samples.operator_keys(0), 1, tmp_path / "locks"),
    ):
        pass
    assert refused.value.reason is Reason.INVALID_CONFIG


def test_a_lock_that_cannot_be_written_to_is_let_go(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> int:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as disk:
        disk.setattr(os, "pwrite", full)
        with pytest.raises(OSError, match="No space"), lock_keys(samples.operator_keys(0), 1, tmp_path):
            pass
    with lock_keys(samples.operator_keys(0), 1, tmp_path):
        pass
