"""Which of an operator's values are secrets, and in which encodings they are found."""

import base64
import html
import json
from collections.abc import Callable
from pathlib import Path
from urllib.parse import quote, quote_plus, unquote

import pytest
from hypothesis import given
from hypothesis import strategies as st

from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.files import (
    read_headers,
    read_password,
    read_plaintext_secret,
    register_environment_secrets,
)
from hourglass.secrets.known import KNOWN, Secret
from hourglass.secrets.redaction import (
    redact,
    redact_for_publication,
    redact_json,
    require_no_secret,
    truncate,
)
from hourglass.secrets.settings import secrets_in_command

KEY, OTHER_KEY = "7be04d1a93c6f258", "Zk3Qw9Lm2Xv8Rt5Y"
PRIVATE_KEY = bytes.fromhex("0c9f27a1e85b3d64f0127cc95a38be4d61f7083ab2d95ec4173f6a80db2c49e5")
ADDRESS, FEED_ID = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48", "0x" + "ff61491a931112dd" * 4
ENCODINGS: dict[str, Callable[[str], str]] = {
    "raw": str,
    "repr": repr,
    "ascii": ascii,
    "repr of bytes": lambda text: repr(text.encode()),
    "JSON": json.dumps,
    "JSON with escaped slashes": lambda text: json.dumps(text).replace("/", "\\/"),
    "repr in JSON in JSON": lambda text: json.dumps(json.dumps(repr(text.encode()))),
    "percent": lambda text: quote(text, safe=""),
    "percent, some characters": lambda text: quote(text, safe="/+=:"),
    "percent, twice": lambda text: quote(quote(text, safe=""), safe=""),
    "form": quote_plus,
    "HTML": html.escape,
    "hex": lambda text: text.encode().hex(),
    "upper-case hex": lambda text: text.encode().hex().upper(),
    "base64": lambda text: base64.b64encode(text.encode()).decode(),
    "base64url": lambda text: base64.urlsafe_b64encode(text.encode()).decode(),
    "percent-encoded base64": lambda text: quote(base64.b64encode(text.encode()), safe=""),
}
passwords = st.text("abXY019 /+=&%\\'\"<\t~?é€😀", min_size=8, max_size=24).filter(
    lambda text: len(set(text)) > 3
)


def letters(text: str) -> int:
    return sum(map(str.isalnum, unquote(text)))


def is_blocked(result: bytes, *inputs: bytes) -> bool:
    try:
        require_no_secret(result, inputs)
    except HandlerError as error:
        return error.reason is Reason.SECRET_IN_RESULT
    return False


@given(password=passwords, prefix=st.sampled_from(["", ":", "u:", "me:"]))
def test_a_secret_is_found_in_each_encoding_at_any_offset(password: str, prefix: str) -> None:
    KNOWN.register("password", [Secret(password)])
    # Compiling a password's patterns takes most of the time, so all encodings share each password.
    for encoding, encode in ENCODINGS.items():
        encoded = encode(f"{prefix}{password}\n")
        redacted = redact(encoded)
        # Base64 leaves a character at each end that has bits of the neighbours.
        assert letters(redacted) <= letters(encode(f"{prefix}\n")) + 3, encoding
        assert "…" in redacted, encoding
        assert is_blocked(encoded.encode()), encoding


def test_a_private_key_is_found_as_bytes_and_as_a_number() -> None:
    KNOWN.register("key", [Secret(PRIVATE_KEY)])
    number = int.from_bytes(PRIVATE_KEY, "big")
    forms = (PRIVATE_KEY.hex(), PRIVATE_KEY.hex().upper(), hex(number), str(number), repr(PRIVATE_KEY))
    assert [redact(form) for form in forms] == ["…", "…", "0x…", "…", 'b"…"']
    assert is_blocked(bytes(32) + PRIVATE_KEY)
    assert is_blocked(base64.b64encode(PRIVATE_KEY))


@pytest.mark.parametrize(
    ("name", "value", "secret"),
    [
        ("SOURCE_API_KEY", f"{KEY}\n", KEY),
        ("SOURCE", KEY, KEY),
        ("SOURCE", "AB12-CD34-EF56", "AB12-CD34-EF56"),
        ("SOURCE", "x7!Kq2#9z$Lm4@w", "x7!Kq2#9z$Lm4@w"),
        ("SOURCES", f"{OTHER_KEY},{KEY}", KEY),
        ("SOURCES", json.dumps({"north": {"id": KEY}}), KEY),
        ("SOURCES", json.dumps({"user": "me", "password": "open sesame"}), "open sesame"),
        ("DB_PASSWORD", "sunshine", "sunshine"),
        ("API_KEY", "4815162342", "4815162342"),
        ("API_KEY", f"/{OTHER_KEY}/x", f"/{OTHER_KEY}/x"),
        ("AUTHORIZATION", "Bearer sunshine", "sunshine"),
        ("PRIVATE_KEY", f"0x{PRIVATE_KEY.hex()}", PRIVATE_KEY.hex().upper()),
        ("DSN", "host=db user=me password=sunshine", "sunshine"),
        ("DB", "postgresql://me:sun%2Fshine@db:5432/prices", "sun/shine"),
        ("DB", "redis://:sun/shine@cache:6379/0", "sun/shine"),
        ("BUS", "nats://a:sunshine@north:4222,nats://b:moonlight@south:4222", "moonlight"),
        ("RPC", f"https://eth.example.com/v2/{OTHER_KEY}", OTHER_KEY),
        ("RPC", f"https://{OTHER_KEY}@eth.example.com", OTHER_KEY),
        ("FEED", "https://api.example.com/price?ids=ethereum&apikey=sunshine", "sunshine"),
        ("FEED", f"https://api.example.com/price?appid={KEY}", KEY),
    ],
)
def test_a_secret_in_the_environment_is_redacted_and_blocks_results(
    name: str, value: str, secret: str
) -> None:
    register_environment_secrets("environment", {name: value})
    assert redact(f"refused <{secret}>") == "refused <…>"
    with pytest.raises(HandlerError, match=f"`environment.{name}`"):
        require_no_secret(f"got {secret}".encode())


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("DEBUG", "1"),
        ("API_KEY", ""),
        ("API_KEY", "none"),
        ("API_KEY", "00000000"),
        ("PRIVATE_KEY", f"0x{1:064x}"),
        ("PAIR", "ETH/USD"),
        ("PAIR", "wstETH/USDC"),
        ("TOKEN", "ethereum"),
        ("TOKEN", ADDRESS),
        ("SIGNER_KEY", ADDRESS),
        ("POOL", "uniswap-v3"),
        ("LIMIT", "1000000000000000000"),
        ("CACHE", "/var/lib/prices/2f6c1e0a9b"),
        ("AUTH", "https://login.example.com/oauth2/authorize"),
        (
            "FEED",
            "https://api.example.com:8443/api/v3/simple/price?ids=ethereum&vs_currencies=usd&key=timestamp",
        ),
        ("FEED", f"https://api.example.com/tokens/{ADDRESS}/historical_prices_daily"),
        ("PUBLIC_POOL_ID", KEY),
    ],
)
def test_an_ordinary_value_stays_in_messages_and_results(name: str, value: str) -> None:
    register_environment_secrets("environment", {name: value})
    assert redact(f"no price for {value}") == f"no price for {value}"
    assert not is_blocked(value.encode())
    assert not is_blocked((1).to_bytes(32, "big"))


@pytest.mark.parametrize("value", ["correct horse battery", "ETH/USD,BTC/USD", "gpt-4o-2024-08-06", FEED_ID])
def test_a_long_value_that_may_be_either_is_redacted_but_allowed_in_results(value: str) -> None:
    register_environment_secrets("environment", {"SOURCE": value})
    assert redact(f"<{value}>") == "<…>"
    assert not is_blocked(value.encode())


def test_a_public_variable_releases_its_value_in_other_variables() -> None:
    url = f"https://api.example.com/pools/{KEY}?apikey={OTHER_KEY}"
    register_environment_secrets("environment", {"POOL": KEY, "FEED": url, "PUBLIC_POOL": KEY})
    assert redact(url) == url.replace(OTHER_KEY, "…")


def test_a_secret_that_is_in_the_public_inputs_blocks_no_result() -> None:
    register_environment_secrets("environment", {"NORTH_KEY": KEY, "SOUTH_KEY": OTHER_KEY})
    assert not is_blocked(KEY.encode().hex().encode(), b"", f"is it {KEY}?".encode())
    assert is_blocked(f"{KEY} {OTHER_KEY}".encode(), KEY.encode())


def test_secret_files_and_variables_are_known_once_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines = [base64.b64encode(PRIVATE_KEY[start:] * 2).decode() for start in (0, 1)]
    (tmp_path / "source.pem").write_text("\n".join(["-----BEGIN KEY-----", *lines, "-----END KEY-----"]))
    (tmp_path / "password").write_text("open sesame\n")
    (tmp_path / "headers").write_text("Authorization: Bearer sunshine\nX-Tenant: prices")
    (tmp_path / "pairs").write_text(OTHER_KEY)
    monkeypatch.setenv("KNOWN_SECRETS_PASSWORD", "moonlight")
    read_password(tmp_path / "password", None)
    read_password(None, "KNOWN_SECRETS_PASSWORD")
    read_headers(tmp_path / "headers", None)
    files = {"SOURCE_KEY_FILE": "source.pem", "PAIRS_FILE": "pairs", "TOKEN_FILE": "missing"}
    register_environment_secrets("environment", {name: str(tmp_path / file) for name, file in files.items()})
    assert redact(f"open sesame, moonlight, sunshine, {lines[1].rstrip('=')}") == "…, …, …, …"
    assert redact(f"prices {OTHER_KEY} {tmp_path}/source.pem") == f"prices {OTHER_KEY} {tmp_path}/source.pem"


def test_a_file_that_is_read_again_replaces_its_secret(tmp_path: Path) -> None:
    for token in (KEY, OTHER_KEY):
        (tmp_path / "token").write_text(token)
        read_plaintext_secret(tmp_path / "token")
    assert redact(f"{KEY} {OTHER_KEY}") == f"{KEY} …"


def test_a_commands_secret_options_are_known() -> None:
    command = ("performer", "--api-key", "sunshine", "--password=moonlight", "--network", "ethereum")
    KNOWN.register("command", secrets_in_command(command))
    assert redact(" ".join(command)) == "performer --api-key … --password=… --network ethereum"


@pytest.mark.parametrize("limit", range(5, 22))
def test_truncation_leaves_no_part_of_a_secret(limit: int) -> None:
    KNOWN.register("key", [Secret(KEY)])
    assert truncate(f"key {KEY} was refused", limit).rstrip() == "key …"


def test_overlapping_secrets_are_removed_whole() -> None:
    KNOWN.register("keys", [Secret("abcdefgh"), Secret("efghijkl")])
    assert redact("<abcdefghijkl>") == "<…>"


def test_known_values_are_removed_before_patterns_can_split_them() -> None:
    KNOWN.register("password", [Secret("open sesame, please")])
    assert redact_for_publication("password=open sesame, please") == "password=…"


def test_redacted_json_keeps_its_keys_and_numbers() -> None:
    KNOWN.register("passwords", [Secret("operator"), Secret("12345678"), Secret('sun"shine')])
    document = {"operator": ['an operator said "sun"shine"', 12345678], "code": "12345678"}
    assert json.loads(redact_json(json.dumps(document))) == {
        "operator": ['an … said "…"', 12345678],
        "code": "…",
    }
