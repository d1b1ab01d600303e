"""The cheaper import of aiohttp trusts the same CAs as the plain import."""

import asyncio
import hashlib
import json
import os
import ssl
import sys
from datetime import UTC, datetime
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from hourglass.runtime.library_imports import is_bundle_redundant

CLIENT = """
import asyncio, json, os, sys
from hourglass.runtime.library_imports import import_aiohttp
import_aiohttp()
import aiohttp

async def is_trusted(url):
    try:
        async with aiohttp.ClientSession() as session, session.get(url):
            return True
    except aiohttp.ClientConnectorCertificateError:
        return False

parsed = aiohttp.connector._SSL_CONTEXT_VERIFIED.cert_store_stats()["x509"]
print(json.dumps([parsed, asyncio.run(is_trusted(sys.argv[1])), os.environ["SSL_CERT_FILE"]]))
"""


class Certificate:
    """A self-signed certificate for 127.0.0.1."""

    def __init__(self, common_name: str) -> None:
        key = ec.generate_private_key(ec.SECP256R1())
        name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])
        validity = datetime(2020, 1, 1, tzinfo=UTC), datetime(2120, 1, 1, tzinfo=UTC)
        self.pem = (
            x509.CertificateBuilder(name, name, key.public_key(), 1, *validity)
            .add_extension(
                x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))]), critical=False
            )
            .sign(key, hashes.SHA256())
            .public_bytes(Encoding.PEM)
        )
        self.key_pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        # OpenSSL hashes the lower-case subject without the header of its DER sequence.
        self.hashed_name = f"{hashlib.sha1(name.public_bytes()[2:]).digest()[3::-1].hex()}.0"


CERTIFICATES = {name: Certificate(name) for name in ("server", "other")}


def write_trust_store(folder: Path, in_bundle: list[str], in_folder: list[str]) -> Path:
    for name in in_folder:
        (folder / CERTIFICATES[name].hashed_name).write_bytes(CERTIFICATES[name].pem)
    bundle = folder / "bundle.crt"
    bundle.write_bytes(b"".join(b"# comment\n" + CERTIFICATES[name].pem for name in in_bundle))
    return bundle


def test_a_certificate_counts_only_under_a_hashed_name(tmp_path: Path) -> None:
    bundle = write_trust_store(tmp_path, ["server", "other"], ["server", "other"])
    assert is_bundle_redundant(bundle, tmp_path)
    (tmp_path / CERTIFICATES["server"].hashed_name).rename(tmp_path / "server.pem")
    assert not is_bundle_redundant(bundle, tmp_path)


def test_a_certificate_does_not_count_after_a_gap_in_the_numbers(tmp_path: Path) -> None:
    bundle = write_trust_store(tmp_path, ["server"], ["server"])
    first = tmp_path / CERTIFICATES["server"].hashed_name
    first.rename(first.with_suffix(".1"))
    assert not is_bundle_redundant(bundle, tmp_path)
    first.write_bytes(CERTIFICATES["other"].pem)
    assert is_bundle_redundant(bundle, tmp_path)


def test_a_bundle_is_needed_if_the_folder_has_a_broken_link(tmp_path: Path) -> None:
    bundle = write_trust_store(tmp_path, ["server"], [])
    (tmp_path / CERTIFICATES["server"].hashed_name).symlink_to("removed.pem")
    assert not is_bundle_redundant(bundle, tmp_path)


@pytest.mark.processes
@pytest.mark.parametrize(
    ("in_bundle", "in_folder", "parsed_at_import", "is_trusted"),
    [
        (["server"], ["server"], 0, True),
        (["server", "other"], ["other"], 2, True),
        (["other"], ["other"], 0, False),
    ],
    ids=["in both", "only in the bundle", "in neither"],
)
async def test_aiohttp_skips_only_a_redundant_bundle(
    tmp_path: Path, in_bundle: list[str], in_folder: list[str], parsed_at_import: int, is_trusted: bool
) -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        writer.close()

    bundle = write_trust_store(tmp_path, in_bundle, in_folder)
    (tmp_path / "identity").write_bytes(CERTIFICATES["server"].pem + CERTIFICATES["server"].key_pem)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "identity")
    async with await asyncio.start_server(respond, "127.0.0.1", 0, ssl=tls) as server:
        client = await asyncio.create_subprocess_exec(
            *(sys.executable, "-c", CLIENT, "https://{}:{}".format(*server.sockets[0].getsockname())),
            env=os.environ | {"SSL_CERT_FILE": str(bundle), "SSL_CERT_DIR": str(tmp_path)},
            stdout=asyncio.subprocess.PIPE,
        )
        output, _ = await client.communicate()
    assert json.loads(output) == [parsed_at_import, is_trusted, str(bundle)]
