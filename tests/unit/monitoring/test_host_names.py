"""Which requests a browser may have sent for a foreign website."""

import pytest

from hourglass.monitoring.status_server import is_dns_rebinding


@pytest.mark.parametrize(
    "host",
    [
        "localhost",
        "localhost:9000",
        "node.localhost",
        "127.0.0.1:9000",
        "[::1]:9000",
        "::1",
        "agent-1:9000",
        "",
        "me.lan:80",
    ],
)
def test_this_machines_names_are_no_website(host):
    assert not is_dns_rebinding(host, "127.0.0.1", "me.lan")


@pytest.mark.parametrize(
    "host", ["evil.example", "EVIL.example.:9000", "127.0.0.1.evil.example", "me.lan.evil"]
)
def test_other_names_are_one_if_the_browser_runs_here(host):
    assert is_dns_rebinding(host, "127.0.0.1", "me.lan")
    assert is_dns_rebinding(host, "::1", "me.lan")
    assert not is_dns_rebinding(host, "192.0.2.1", "me.lan"), (
        "whoever reaches the port from elsewhere needs no browser"
    )
