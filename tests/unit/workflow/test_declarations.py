"""The hosts and secrets that a workflow declares."""

from typing import Any

import pytest

from hourglass import Workflow
from hourglass.errors import DefinitionError


def test_declarations_are_normalized_and_copied() -> None:
    hosts = ["B.example.com", "b.example.com", "a.example.com:8443", "127.0.0.1:80"]
    workflow = Workflow("a", hosts=hosts, secrets=["B", "A", "B"]).with_operator_sets({})
    assert workflow.hosts == ("127.0.0.1:80", "a.example.com:8443", "b.example.com")
    assert workflow.secrets == ("A", "B")


@pytest.mark.parametrize(
    "host",
    [
        *(
            "",
            "*",
            "*.example.com",
            "https://example.com",
            "example.com/v1",
            "user@example.com",
            "example.com.",
        ),
        *(
            "example.com:0",
            "example.com:65536",
            "example.com\n",
            "\u212a.com",
            "0x7f.1",
            "2130706433",
            "010.0.0.1",
        ),
        *("a" * 64 + ".com", "a." * 127 + "com"),
    ],
)
def test_invalid_host_is_rejected(host: str) -> None:
    with pytest.raises(DefinitionError, match="is not a valid host"):
        Workflow("a", hosts=[host])


@pytest.mark.parametrize("value", ["example.com", None, [1]])
def test_hosts_must_be_a_list_of_strings(value: Any) -> None:
    with pytest.raises(DefinitionError, match="list of strings"):
        Workflow("a", hosts=value)


def test_invalid_secret_name_is_not_echoed() -> None:
    with pytest.raises(DefinitionError, match=r"secrets\[1\]") as caught:
        Workflow("a", secrets=["KEY", "sk-hunter2"])
    assert "hunter2" not in str(caught.value)
