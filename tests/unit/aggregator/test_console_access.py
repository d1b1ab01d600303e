"""The console's token, and the sessions that are proved with it."""

from pathlib import Path

import pytest
from multidict import CIMultiDict

from aggregator.console.access import MIN_TOKEN_LENGTH, AccessDecision, ConsoleAccess
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

TOKEN = b"a token that nobody guesses"
NO_TEXT = b"\xff".decode("utf-8", "surrogateescape")
"""How a server hands over what came as bytes that are no text."""


def test_a_session_ends_by_itself_and_with_its_token(monkeypatch: pytest.MonkeyPatch) -> None:
    access = ConsoleAccess(TOKEN)
    cookie = access.new_session_cookie()
    assert access.authorize({}, cookie, None) is AccessDecision.ALLOWED
    assert ConsoleAccess(b"another token than that").authorize({}, cookie, None) is AccessDecision.NEEDS_TOKEN
    monkeypatch.setattr("time.time", lambda: 10.0**10)
    assert access.authorize({}, cookie, None) is AccessDecision.NEEDS_TOKEN


@pytest.mark.parametrize("cookie", ["", ".", "x.y", "99999999999", "99999999999.", "²."])
def test_a_made_up_session_is_none(cookie: str) -> None:
    assert ConsoleAccess(TOKEN).authorize({}, cookie, None) is AccessDecision.NEEDS_TOKEN


@pytest.mark.parametrize("headers", [{}, {"Authorization": f"Bearer {NO_TEXT}"}])
@pytest.mark.parametrize("cookie", ["", NO_TEXT, f"9999999999.{NO_TEXT}", f"{NO_TEXT}.00"])
def test_non_text_token_is_rejected_without_a_server_error(headers: dict[str, str], cookie: str) -> None:
    assert ConsoleAccess(TOKEN).authorize(headers, cookie, None) is AccessDecision.NEEDS_TOKEN


def test_a_token_that_could_be_guessed_is_rejected(tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("x" * (MIN_TOKEN_LENGTH - 1))
    with pytest.raises(ConfigError) as refused:
        ConsoleAccess.read(file)
    assert refused.value.reason is Reason.KEY_UNUSABLE
    assert "openssl rand" in str(refused.value)
    assert "xxx" not in str(refused.value)


@pytest.mark.parametrize("said_by_a_proxy", ["X-Forwarded-For", "X-Real-IP", "Forwarded", "Via"])
def test_request_through_a_local_proxy_is_not_treated_as_local(said_by_a_proxy: str) -> None:
    """It asks under this machine's own name, whoever asks it."""
    own = CIMultiDict({"Host": "127.0.0.1:9000"})
    assert ConsoleAccess().authorize(own, "", "127.0.0.1") is AccessDecision.ALLOWED
    own[said_by_a_proxy] = "192.0.2.1"
    assert ConsoleAccess().authorize(own, "", "127.0.0.1") is AccessDecision.LOCAL_ONLY
