"""Every secret that the agent accepts is scrubbed in every form in which the agent sends it."""

import asyncio
import base64
import bz2
import json
import random
import string
import zlib
from collections.abc import Callable
from html.entities import html5
from math import inf
from pathlib import Path
from typing import Any, cast
from urllib.parse import quote

import pytest
from support import samples

from agent.egress import secret_history
from agent.egress.config import EgressConfig
from agent.egress.egress import Egress
from agent.egress.gateway import Gateway
from agent.egress.requests import Request, Response, header
from agent.egress.secrets import MAX_LENGTH, MAX_SYMBOLS
from agent.host.messages import HostStart
from agent.host.service import Service
from agent.releases.config import CreatorConfig
from agent.releases.runtime import ConfinedRuntimes
from agent.sandbox.shared_slots import SharedSlots
from hourglass.reasons import Reason
from hourglass.secrets.known import BLOCK, KnownSecrets, Secret
from hourglass.secrets.redaction import redact
from hourglass.workflow.handler.permissions import placeholder_for

KEY, VALUE = placeholder_for("KEY"), "sk_live_Zq81xK4w9T/b7fj2Lm5Rc+Pw04=="
LETTERS = string.ascii_letters + string.digits
ALPHABETS = (string.digits, "0123456789abcdef", LETTERS + "+/", LETTERS + string.punctuation + " ")
NAMED = {text: f"&{name}" for name, text in html5.items() if name.endswith(";") and text.isascii()}


def basic(credentials: str) -> list[list[str]]:
    return [["Authorization", "Basic " + base64.b64encode(credentials.encode()).decode()]]


PLACEMENTS: tuple[tuple[str, list[list[str]]], ...] = (
    ("/", [["Authorization", f"Bearer {KEY}"]]),
    ("/", basic(f"{KEY}:")),
    ("/", basic(f"me:{KEY}")),
    (f"/?key={KEY}", []),
    (f"/v2/{KEY}", []),
)
ECHOES: tuple[Callable[[str], bytes], ...] = (
    str.encode,
    lambda text: text.upper().encode(),
    lambda text: text.encode().hex().encode(),
    lambda text: text.encode("utf-16"),
    lambda text: base64.urlsafe_b64encode(text.encode()),
    lambda text: json.dumps(base64.encodebytes(b"x" + text.encode()).decode()).replace("/", "\\/").encode(),
    lambda text: json.dumps(text).encode(),
    lambda text: quote(text, safe="").encode(),
    lambda text: "".join(NAMED.get(character, character) for character in text).encode(),
    lambda text: (
        "".join(NAMED.get(character, character) for character in text).replace("fj", "&fjlig;").encode()
    ),
    lambda text: "".join(
        character if character.isalnum() else f"&#x{ord(character):04X};" for character in text
    ).encode(),
)


class EchoingHost:
    """A gateway to a host that responds with the request's credentials or URL, transformed by `echo`."""

    def __init__(self, file: Path, **policy: Any) -> None:
        self.file, self.sent, self.echo = file, list[str](), ECHOES[0]
        places = {"basic_user": "me", "query": ["key"], "path_prefix": "/v2/"}
        secrets = {"KEY": {"file": file, "hosts": ["api.test"], **places}}
        settings = {"secrets": secrets, "requests_per_second": 10_000, "cache_bytes": 0}
        self.gateway = Gateway(EgressConfig.model_validate(settings | policy), sender=self)
        self.egress = Egress(["api.test"], ["KEY"], self.gateway)

    async def send(self, request: Request, max_bytes: int) -> Response:
        self.sent.append(header(request.headers, "authorization") or request.url.raw_path_qs)
        return Response(200, (), self.echo(self.sent[-1]))

    async def close(self) -> None:
        pass

    async def get(self, path: str = "/", headers: object = PLACEMENTS[0][1]) -> dict[str, Any]:
        return await self.egress.serve(["GET", f"https://api.test{path}", headers, b"", None, None], inf)

    async def assert_scrubs(self, value: str, echoes: tuple[Callable[[str], bytes], ...]) -> None:
        self.file.write_text(value)
        for placement in PLACEMENTS:
            if ":" in value and placement[1] == basic(f"{KEY}:"):
                assert (await self.get(*placement))["reason"] == "secret_not_allowed"
                continue
            for self.echo in echoes:
                before, placeholder, after = (await self.get(*placement))["body"].partition(KEY.encode())
                # Only the scheme or path, and base64's padding, remain.
                assert placeholder, (value, placement, echoes.index(self.echo))
                assert len(before + after) <= len(self.echo("Bearer /?key===")), (value, placement)
        assert redact(value) == "…"


def random_secret(length: int, alphabet: str) -> str:
    characters = random.Random(length).choices(alphabet, k=length - 4)
    symbols = [index for index, character in enumerate(characters) if not character.isalnum()]
    for index in symbols[MAX_SYMBOLS - 16 :] + [index for index in symbols if characters[index] == "\\"][2:]:
        characters[index] = "7"
    return "12" + "".join(characters) + "34"


@pytest.fixture
def host(tmp_path: Path) -> EchoingHost:
    return EchoingHost(tmp_path / "key")


async def test_every_wire_form_is_scrubbed_in_every_listed_encoding(host: EchoingHost) -> None:
    for value in (
        VALUE,
        "a\\b" + string.punctuation,
        *(random_secret(40, alphabet) for alphabet in ALPHABETS),
    ):
        await host.assert_scrubs(value, ECHOES)


async def test_rotation_through_all_sizes_is_scrubbed(host: EchoingHost) -> None:
    for index, length in enumerate((9, 297, MAX_LENGTH, 298, 8, 65)):
        await host.assert_scrubs(random_secret(length, ALPHABETS[index % 4]), (ECHOES[0], ECHOES[5]))
    host.echo = lambda _: random_secret(MAX_LENGTH, ALPHABETS[2]).encode()
    assert (await host.get())["body"] == KEY.encode()


@pytest.mark.soak
@pytest.mark.parametrize("alphabet", ALPHABETS, ids=("digits", "hex", "base64", "printable"))
async def test_secrets_of_any_length_and_alphabet_are_scrubbed(tmp_path: Path, alphabet: str) -> None:
    for length in (*range(8, 71), 573, MAX_LENGTH):
        # A gateway that had rotated its secret would also search each response for the three previous values.
        await EchoingHost(tmp_path / "key").assert_scrubs(random_secret(length, alphabet), ECHOES)


def test_wrapped_secret_is_found_across_blocks() -> None:
    known = KnownSecrets()
    known.register("key", [Secret(value := "abc???>>>defghi???", may_wrap=True)])
    echo = "\\r\\n ".join(
        quote(character, safe="") for character in base64.b64encode(value.encode()).decode()
    )
    for start in range(BLOCK - len(echo), BLOCK + 2):
        text = (" .%2B" * BLOCK)[: start - 1] + f"<{echo}> "
        assert (start, start + len(echo)) in [span for spans in known.search(text) for span in spans]


@pytest.mark.parametrize("variants", [lambda *_, **__: [], lambda *_, **__: 1 / 0], ids=("misses", "raises"))
async def test_secret_is_not_sent_unless_the_scrubber_finds_it(
    host: EchoingHost, monkeypatch: pytest.MonkeyPatch, variants: object
) -> None:
    host.file.write_text(VALUE)
    with monkeypatch.context() as patch:
        patch.setattr(secret_history, "_echo_variants", variants)
        assert [(await host.get())["reason"] for _ in range(2)] == [Reason.SECRET_MISSING.code] * 2
        assert EchoingHost(host.file).egress.missing_secrets() == ("KEY",)
    assert not host.sent
    await host.assert_scrubs(VALUE, ECHOES[:1])


@pytest.mark.parametrize(
    "content", [b"", b"\xff\xfe\x00", b"aAbBaAbB", b"abcd" * 1025, b"abcd" + b"!" * 257, b"abcd\x00efgh"]
)
async def test_unusable_secret_file_fails_only_its_requests(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "key").write_bytes(content)
    host = EchoingHost(tmp_path / "key")
    assert (await host.get())["reason"] == Reason.SECRET_MISSING.code
    assert (await host.get("/", []))["status"] == 200


async def test_error_page_cannot_quote_a_part_of_a_url_with_a_secret(host: EchoingHost) -> None:
    async def not_found(request: Request, max_bytes: int) -> Response:
        excerpt = request.url.raw_path_qs[:-1]
        return Response(404, (("X-Error", excerpt), ("Retry-After", "1")), excerpt.encode())

    host.file.write_text(VALUE)
    host.send = not_found
    headers = [[b"retry-after", b"1"], [b"content-length", b"0"]]
    for path in (f"/?key={KEY}", f"/v2/{KEY}"):
        assert await host.get(path, []) == {"status": 404, "headers": headers, "body": b""}
    assert (await host.get("/pages"))["body"] == b"/page"


async def test_archive_is_withheld_at_every_compression_level(host: EchoingHost) -> None:
    host.file.write_text(VALUE)
    for archive in (module.compress(VALUE.encode(), n) for module in (zlib, bz2) for n in range(1, 10)):
        host.echo = lambda _, archive=archive: archive
        assert (await host.get())["reason"] == Reason.SECRET_NOT_ALLOWED.code


async def test_earlier_values_are_scrubbed_after_a_settings_change(host: EchoingHost) -> None:
    runtimes = ConfinedRuntimes(cast(Any, None), {}, (), SharedSlots(8))

    async def echo_under(secrets: dict[str, Any], creator: int = 0) -> bytes:
        settings = {"address": str(samples.OPERATORS[creator]), "egress": {"secrets": secrets}}
        start = runtimes(CreatorConfig.model_validate(settings)).host._describe()
        gateway = Service(HostStart.model_validate(start.model_dump(mode="json")), print)._gateway
        await gateway.close()
        gateway._sender, host.egress = host, Egress(["api.test"], [], gateway)
        return (await host.get("/", []))["body"]

    host.echo = lambda _: VALUE.encode()
    for value, bound in ((VALUE, "api.test"), ("rotated-93Jd72Kq", "api.test"), (VALUE[::-1], "new.test")):
        host.file.write_text(value)
        assert await echo_under({"KEY": {"file": host.file, "hosts": [bound]}}) == KEY.encode()
    assert await echo_under({}) == KEY.encode()
    assert await echo_under({}, creator=1) == VALUE.encode()


async def test_large_response_does_not_hold_up_a_small_one(host: EchoingHost) -> None:
    host.file.write_text(VALUE)
    host.echo = lambda _: bytes(2**20 if len(host.sent) == 1 else 1)
    large = asyncio.create_task(host.get())
    await asyncio.sleep(0)
    assert (await host.get())["body"] == bytes(1)
    assert not large.done()
    large.cancel()


async def test_rejected_requests_count_towards_the_rate(tmp_path: Path) -> None:
    host = EchoingHost(tmp_path / "key", requests_per_second=0.01)
    assert (await host.get("/?" + "%=&" * 2500 + KEY, []))["reason"] == Reason.SECRET_NOT_ALLOWED.code
    assert (await host.egress.serve("malformed", 0))["reason"] == Reason.HTTP_TIMED_OUT.code
    host.gateway.config = host.gateway.config.model_copy(update={"timeout_s": 0.05})
    assert (await host.egress.serve("malformed", inf))["reason"] == Reason.HTTP_TIMED_OUT.code
