"""Hashes that are written out, so that a workflow's file loads without keccak, are what they say."""

import subprocess
import sys

import pytest
from eth_hash.auto import keccak

from hourglass.workflow.conditions.trigger_conditions import DECIDED_BY_CODE, DELIVERED_TOPIC
from hourglass.workflow.starting_event import EVENT_PAYLOAD_PREFIX, PHASE_COMPLETED_TOPIC


def test_each_is_the_hash_of_its_text() -> None:
    assert keccak(b"Delivered(bytes32,uint32,address)") == DELIVERED_TOPIC
    assert keccak(b"Hourglass: the workflow's code gives the condition") == DECIDED_BY_CODE
    assert keccak(b"Hourglass event") == EVENT_PAYLOAD_PREFIX
    event = b"PhaseCompleted(bytes32,uint32,uint32,uint32,bytes,uint256,uint256,address)"
    assert keccak(event) == PHASE_COMPLETED_TOPIC


@pytest.mark.processes
def test_authors_import_no_keccak() -> None:
    code = "import sys, hourglass; sys.exit('eth_hash' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
