"""The committed catalogue is what the sources give, and its generator rejects what would mislead a signer."""

from types import ModuleType
from typing import Any

import pytest

pytestmark = pytest.mark.timeout(400)  # The first build on a fresh machine, with the other tests beside it.


def artifact(name: str, parameter_type: str, notice: str | None = "Does something.") -> dict[str, Any]:
    inputs = [{"name": "value", "type": parameter_type}]
    return {
        "abi": [{"type": "function", "name": name, "inputs": inputs, "stateMutability": "nonpayable"}],
        "userdoc": {"methods": {f"{name}({parameter_type})": {"notice": notice}}},
    }


@pytest.mark.processes
def test_the_committed_catalogue_is_current(compiled: ModuleType, export_catalogue: ModuleType) -> None:
    committed = export_catalogue.CATALOGUE.read_text("utf-8")
    assert committed == export_catalogue.catalogue(compiled.documented()), "run `make abi`"


def test_a_function_without_a_notice_is_rejected(export_catalogue: ModuleType) -> None:
    with pytest.raises(ValueError, match=r"Token.burn\(uint256\) has no @notice"):
        export_catalogue.catalogue({"Token": artifact("burn", "uint256", None)})


def test_two_signatures_with_one_selector_are_rejected(export_catalogue: ModuleType) -> None:
    colliding = {
        "Token": artifact("burn", "uint256"),
        "Proxy": artifact("collate_propagate_storage", "bytes16"),
    }
    with pytest.raises(ValueError, match="have the same selector"):
        export_catalogue.catalogue(colliding)
