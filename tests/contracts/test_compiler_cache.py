"""contracts/solc reuses its output only for the same input."""

import gzip
import json
import os
import subprocess
from pathlib import Path

import pytest
from support.chain.foundry import CONTRACTS

pytestmark = pytest.mark.processes


def compile_in(folder, source):
    request = {
        "language": "Solidity",
        "sources": {"One.sol": source},
        "settings": {"outputSelection": {"*": {"*": ["abi"]}}},
    }
    output = subprocess.check_output(
        [CONTRACTS / "solc", "--standard-json"],
        input=json.dumps(request),
        cwd=folder,
        env=os.environ | {"XDG_CACHE_HOME": str(folder)},
        text=True,
    )
    return json.loads(output)


def entries(folder):
    return set(folder.glob("hourglass/solc/*"))


def test_output_is_reused_for_the_same_input_unless_its_entry_is_damaged(tmp_path: Path) -> None:
    source = {"content": "contract First {}"}
    first = compile_in(tmp_path, source)
    (entry,) = entries(tmp_path)
    entry.write_bytes(gzip.compress(b'"from the cache"'))
    assert compile_in(tmp_path, source) == "from the cache"
    entry.write_bytes(entry.read_bytes()[:-4])
    assert compile_in(tmp_path, source) == first


def test_other_input_is_compiled_and_removes_unused_entries(tmp_path: Path) -> None:
    compile_in(tmp_path, {"content": "contract First {}"})
    (unused,) = entries(tmp_path)
    os.utime(unused, (0, 0))
    assert set(compile_in(tmp_path, {"content": "contract Second {}"})["contracts"]["One.sol"]) == {"Second"}
    (kept,) = entries(tmp_path)
    assert kept != unused


def test_output_that_depends_on_a_file_is_not_kept(tmp_path: Path) -> None:
    (tmp_path / "Two.sol").write_text("contract Imported {}", "utf-8")
    output = compile_in(tmp_path, {"content": 'import "Two.sol";'})
    assert set(output["contracts"]["Two.sol"]) == {"Imported"}
    assert not entries(tmp_path)
