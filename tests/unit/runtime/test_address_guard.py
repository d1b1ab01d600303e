"""The address guard's rules. These tests open no socket."""

from ipaddress import ip_address

import pytest

from hourglass.errors import ConfigError, RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.address_guard import AddressGuard, Resolve

NON_PUBLIC = [
    *("0.0.0.0", "127.0.0.1", "127.255.0.9", "10.1.2.3", "172.31.0.1", "192.168.0.1", "100.64.0.1"),
    *("100.127.255.255", "169.254.1.1", "192.0.0.8", "198.19.0.1", "224.0.0.1", "255.255.255.255"),
    *("::", "::1", "fe80::1", "fec0::1", "fd00::1", "ff02::1", "::127.0.0.1", "::ffff:127.0.0.1"),
    *("::ffff:0:10.0.0.1", "64:ff9b::10.0.0.1", "64:ff9b:1::1", "2002:7f00:1::", "2001:0:1::1"),
]
PUBLIC = ["11.0.0.1", "100.128.0.1", "172.32.0.1", "2a00::1", "::ffff:11.0.0.1", "64:ff9b::11.0.0.1"]


def resolving_to(*addresses: str) -> Resolve:
    async def resolve(host: str) -> tuple[str, ...]:
        return addresses

    return resolve


def url_of(address: str) -> str:
    return f"https://[{address}]/" if ":" in address else f"https://{address}/"


@pytest.mark.parametrize("address", NON_PUBLIC)
async def test_non_public_address_is_rejected_as_literal_and_in_dns(address: str) -> None:
    guard = AddressGuard(resolve=resolving_to(PUBLIC[0], address))
    with pytest.raises(RefusedError, match="not a public address"):
        guard.check_url(url_of(address))
    with pytest.raises(RefusedError, match="not public"):
        await guard.addresses_of("mirror.test", 443)


@pytest.mark.parametrize("address", PUBLIC)
async def test_public_address_is_accepted(address: str) -> None:
    guard = AddressGuard(resolve=resolving_to(address))
    assert guard.check_url(url_of(address)).port == 443
    assert await guard.addresses_of("mirror.test", 443) == [ip_address(address)]


@pytest.mark.parametrize(
    "url",
    [
        *(f"https://{host}/" for host in ("2130706433", "0x7f000001", "0x7f.1", "127.1", "0177.0.0.1")),
        *(f"https://{host}/" for host in ("127.0.0.1.", "\uff11\uff12\uff17.0.0.1", "127\u30020.0.1", "0")),
        *(f"https://{host}/" for host in ("[2a00::1%25lo]", "%31%32%37.0.0.1", "a..test", "a.test:99999")),
        *(
            "http://a.test/",
            "file:///etc/hosts",
            "ftp://a.test/",
            "//a.test/",
            "https:///path",
            "",
            "https://[",
        ),
        *("https://user:hidden@a.test/", "https://a.test\\@b.test/", "https://a.test/\r\nhidden: 1"),
        pytest.param("https://a.test/" + "hidden" * 2000, id="long"),
    ],
)
def test_malformed_or_unencrypted_url_is_rejected(url: str) -> None:
    with pytest.raises(RefusedError) as raised:
        AddressGuard().check_url(url)
    assert raised.value.reason is Reason.ADDRESS_FORBIDDEN
    assert "hidden" not in str(raised.value)


async def test_private_host_exempts_only_that_name_and_port() -> None:
    guard = AddressGuard(["Store.test", "api.test:8443", "::1"], resolve=resolving_to("10.0.0.1"))
    assert guard.check_url("https://[0::1]:1/").port == 1
    for host, port in (("store.test", 1), ("store.test.", 2), ("api.test", 8443)):
        assert await guard.addresses_of(host, port) == [ip_address("10.0.0.1")]
    for host, port in (("sub.store.test", 1), ("api.test", 443)):
        with pytest.raises(RefusedError):
            await guard.addresses_of(host, port)


def test_plain_http_needs_both_the_option_and_a_private_host() -> None:
    guard = AddressGuard(["api.test"], allow_plain_http=True)
    assert guard.check_url("http://api.test/").port == 80
    with pytest.raises(RefusedError):
        guard.check_url("http://other.test/")
    with pytest.raises(RefusedError):
        AddressGuard(["api.test"]).check_url("http://api.test/")


@pytest.mark.parametrize("entry", ["", "*.test", "https://a.test", "10.0.0.0/8", "a.test:port", "me@a.test"])
def test_invalid_private_host_is_a_config_error(entry: str) -> None:
    with pytest.raises(ConfigError, match="expected HOST or HOST:PORT"):
        AddressGuard([entry])


@pytest.mark.parametrize(
    "host",
    ["localhost", "vault", "Vault.", "a.localhost", "db.corp.internal", "db.team.svc", "db.cluster.local"],
)
def test_internal_name_is_not_left_to_a_proxy_to_resolve(host: str) -> None:
    proxy = "http://proxy.internal:3128"
    with pytest.raises(RefusedError, match="not a public name"):
        AddressGuard(proxy=proxy).check_url(f"https://{host}/")
    AddressGuard([host], proxy=proxy).check_url(f"https://{host}/")
    AddressGuard(proxy=proxy).check_url(f"https://{host.rstrip('.')}.example.test/")
