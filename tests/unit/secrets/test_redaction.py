"""What leaves a node has no secrets, and still says what is wrong."""

import pytest

from hourglass.chain.encoding.decoding import format_contract_error
from hourglass.secrets.redaction import redact_for_publication


@pytest.mark.parametrize(
    ("said", "told"),
    [
        (
            "HTTPStatusError: Client error '401 Unauthorized' for url 'https://api.example.com/v1/price?apikey=hunter2&ids=eth'",
            "HTTPStatusError: Client error '401 Unauthorized' for url 'https://api.example.com/v1/price?…'",
        ),
        (
            "Pool(host='a.com', port=443): Max retries exceeded with url: /price?apikey=hunter2 (Caused by",
            "Pool(host='a.com', port=443): Max retries exceeded with url: /price?… (Caused by",
        ),
        (
            "postgresql://me:hunter2@db.internal:5432/prices is down",
            "postgresql://…@db.internal:5432/prices is down",
        ),
        ("redis://:hunter/2@cache:6379/0", "redis://…@cache:6379"),
        ("cut off: https://me:hunter2", "cut off: https://…"),
        ("https://eth.example.com/v2/aB3dE5gH7jK9mN1pQ3sT: 429", "https://eth.example.com/v2/… 429"),
        ("Cannot connect to https://api.example.com:", "Cannot connect to https://api.example.com:"),
        (
            "{'Authorization': 'Bearer hunter2', 'X-Api-Key': 'hunter2'}",
            "{'Authorization': …, 'X-Api-Key': …}",
        ),
        ("Authorization: Basic bWU6aHVudGVyMg==", "Authorization: …"),
        ("sent Bearer hunter2", "sent Bearer …"),
        ("password=hunter2 host=db", "password=… host=db"),
        ("Incorrect key provided: sk-proj-4f7Kq09ZbT2mXw81Ls", "Incorrect key provided: …"),
        ("KeyError: 'price'", "KeyError: 'price'"),
        (
            "Basic authentication failed; odd token in line 3",
            "Basic authentication failed; odd token in line 3",
        ),
        (
            "Set 0x1111111111111111111111111111111111111111/1 has 0xab12cd34ab12cd34ab12cd34 for 0x2222.",
            "Set 0x1111111111111111111111111111111111111111/1 has 0xab12cd34ab12cd34ab12cd34 for 0x2222.",
        ),
        ("ValueError: no price (workflow.py, line 9)", "ValueError: no price (workflow.py, line 9)"),
    ],
)
def test_secrets_go_and_the_cause_stays(said: str, told: str) -> None:
    assert redact_for_publication(said) == told


@pytest.mark.parametrize("piece", ["a", "a-", "a1", "?a", "token ", "key", "a://", " "])
def test_a_third_partys_long_text_is_cut_before_the_patterns_run(piece):
    """Each took hours when the patterns were quadratic."""
    redacted = redact_for_publication(f"begin {piece * 1_000_000} (workflow.py, line 9)")
    assert redacted.startswith("begin ")
    assert redacted.endswith(" (workflow.py, line 9)")
    assert len(redacted) < 10_000


def test_the_end_of_a_very_long_url_is_not_left_without_its_context():
    assert "hunter" not in redact_for_publication(f"https://a.com/?q={'x' * 10_000}&k=hunter")


def test_a_contracts_revert_text_is_cut_short():
    assert len(format_contract_error("Error", ["a" * 1_000_000])) < 2_000
