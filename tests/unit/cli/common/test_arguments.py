"""How commands read what they are given, and what they say of what they can't read."""

from collections.abc import Callable
from pathlib import Path

import pytest
from aiohttp import web
from support.closed_port import CLOSED_URL
from support.servers.web_server import listening

from hourglass.chain.config import ChainConfig
from hourglass.cli.common.arguments import (
    parse_address_argument,
    parse_execution_id,
    parse_payload,
    resolve_execution_id,
)
from hourglass.errors import ConfigError
from hourglass.operations.arguments import resolve_phase
from hourglass.settings.hex_text import parse_hex_option
from hourglass.testing.chain_under_test import build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, ExecutionId

DEFINITION = WorkflowDefinition(
    "w", (build_phase_definition("agree"), build_phase_definition("1"), build_phase_definition("update"))
)


def said(read: Callable[[], object]) -> str:
    """What a reader refuses with."""
    with pytest.raises(ConfigError) as caught:
        read()
    return caught.value.detail


@pytest.mark.parametrize("text", ["0x" + "ab" * 32, "ab" * 32])
def test_an_execution_is_its_64_digits(text: str) -> None:
    assert parse_execution_id(text) == ExecutionId(b"\xab" * 32)


@pytest.mark.parametrize(
    "text", ["", "0x", "0x12", "0x" + "ab" * 31, "0x" + "ab" * 33, "0x" + "zz" * 32, "latest"]
)
def test_invalid_digits_are_not_an_execution_id(text: str) -> None:
    assert (
        said(lambda: parse_execution_id(text))
        == f"{text!r} is not an execution id: expected 0x and 64 hexadecimal digits."
    )


@pytest.mark.parametrize("digits", ["ab" * 20, "AB" * 20, str(Address(b"\xab" * 20))[2:]])
def test_an_address_is_its_40_digits_in_small_letters_or_capitals_or_with_its_checksum(digits: str) -> None:
    assert parse_address_argument("0x" + digits) == Address(b"\xab" * 20)


@pytest.mark.parametrize("change", [("7419", "7149"), ("Baa", "BaA")])
def test_a_mistyped_address_is_known_by_its_capitals_before_anything_is_paid_to_it(
    change: tuple[str, str],
) -> None:
    told = "0x3DC1ba7419117Ccb4ACD3ebF774Ca0c7ECE66Baa"
    assert str(parse_address_argument(told)) == told
    assert "invalid checksum" in said(lambda: parse_address_argument(told.replace(*change)))


@pytest.mark.parametrize("text", ["", "0x12", "ab" * 20, "0x" + "zz" * 20])
def test_invalid_digits_are_not_an_address(text: str) -> None:
    assert "is not an address" in said(lambda: parse_address_argument(text))


@pytest.mark.parametrize(("text", "index"), [("agree", 0), ("0", 0), ("update", 2), ("2", 2)])
def test_a_phase_has_a_name_and_a_number(text: str, index: int) -> None:
    assert resolve_phase(DEFINITION, text) == index


def test_a_name_that_looks_like_a_number_is_a_name_first() -> None:
    crossed = WorkflowDefinition("w", (build_phase_definition("1"), build_phase_definition("0")))
    assert resolve_phase(crossed, "1") == 0
    assert resolve_phase(DEFINITION, "1") == 1


@pytest.mark.parametrize("text", ["3", "-1", "Agree", "", "٢"])
def test_a_phase_that_there_is_not_is_answered_with_those_that_there_are(text: str) -> None:
    assert said(lambda: resolve_phase(DEFINITION, text)).endswith("it has 'agree', '1', 'update'.")


def test_a_payload_is_text_or_hexadecimal_or_a_file(tmp_path: Path) -> None:
    (tmp_path / "payload").write_bytes(b"\x00\xff")
    assert parse_payload("ETH/USD") == b"ETH/USD"
    assert parse_payload("0x00ff") == b"\x00\xff"
    assert parse_payload(f"@{tmp_path / 'payload'}") == b"\x00\xff"
    assert parse_payload("") == b""
    assert "--input @nowhere" in said(lambda: parse_payload("@nowhere"))
    assert "--input 0xf" in said(lambda: parse_payload("0xf"))


def test_data_is_hexadecimal() -> None:
    assert parse_hex_option("0x00ff", "--data") == parse_hex_option("00ff", "--data") == b"\x00\xff"
    assert parse_hex_option("0x", "--data") == b""
    assert said(lambda: parse_hex_option("price", "--data")) == "--data 'price' is not hexadecimal."


ONE, OTHER, THIRD = ("0x" + begun + "0" * 56 for begun in ("abcd1234", "abcd5678", "12345678"))


MACHINE = "0x" + "11" * 20


async def known(text: str, user: str = "") -> str:
    """What `resolve_execution_id` finds where three executions have started, or what it says."""

    async def answer(request: web.Request) -> web.Response:
        if user and request.headers.get("Authorization") != "Basic dXNlcjp0b3Agc2VjcmV0":
            return web.Response(status=401)
        method = (await request.json())["method"]
        logs = [{"topics": ["0x", suffix]} for suffix in (ONE, OTHER, THIRD)]
        return web.json_response({"result": "0x10" if method == "eth_blockNumber" else logs})

    async with listening(web.post("/", answer)) as url:
        url = url.replace("//", f"//{user}")
        chain = ChainConfig(rpc_url=url, chain_id=1, state_machine=MACHINE)
        try:
            return "0x" + (await resolve_execution_id(text, chain)).hex()
        except ConfigError as error:
            return error.detail


@pytest.mark.parametrize("text", ["0xabcd1", "ABCD1234", "0xabcd1234000…", ONE])
async def test_an_execution_is_known_by_the_beginning_of_its_id_as_tables_show_it(text: str) -> None:
    assert await known(text) == ONE


async def test_a_beginning_that_several_have_or_none_is_said_to_be_such() -> None:
    assert await known("0xabcd") == f"Several executions begin with '0xabcd': {OTHER}, {ONE}."
    assert (await known("0xffff")).startswith("No recent execution begins with '0xffff'.")


async def test_an_endpoints_password_lets_in_and_is_never_shown() -> None:
    assert await known("0xabcd1", "user:top%20secret@") == ONE
    assert "top" not in await known("0xabcd1", "user:top-secret@")
    chain = ChainConfig(rpc_url="http://user:top-secret@localhost", chain_id=1, state_machine=MACHINE)
    assert "top" not in await known_refusal(chain)


async def test_without_an_answer_from_the_chain_the_whole_id_is_asked_for() -> None:
    chain = ChainConfig(rpc_url=CLOSED_URL, chain_id=1, state_machine=MACHINE)
    assert "could not resolve the execution id prefix '0xabcd'" in await known_refusal(chain)


async def known_refusal(chain: ChainConfig) -> str:
    """Why the beginning of an id is refused on this chain."""
    with pytest.raises(ConfigError) as caught:
        await resolve_execution_id("0xabcd", chain)
    return caught.value.detail
