"""`avs apply` moves the network file to a new bus, unless the user chose the file's URL."""

from pathlib import Path

from hourglass.cli.avs.outputs import without_invited_bus_url


def test_only_the_bus_url_of_the_previous_invitation_is_replaced(tmp_path: Path) -> None:
    invitation = tmp_path / "invitation.yaml"
    written, own = {"bus": {"url": "tls://old:4222", "user": "me"}}, {"bus": {"url": "tls://leaf:4222"}}
    assert without_invited_bus_url(written, invitation) == written
    invitation.write_text('bus: {url: "tls://old:4222"}\n')
    assert without_invited_bus_url(written, invitation) == {"bus": {"user": "me"}}
    assert without_invited_bus_url(own, invitation) == own
    assert without_invited_bus_url({}, invitation) == {}
