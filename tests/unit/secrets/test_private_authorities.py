"""A `ca_file` may hold an authority without a key usage, as `openssl req -x509` makes it."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from agent.signer.client import RemoteSignerConfig, _tls_context
from hourglass.bus.config import BusTlsConfig
from hourglass.secrets.files import build_client_tls_context

PEM = serialization.Encoding.PEM
CLIENTS = {
    "bus": lambda ca, own: BusTlsConfig(ca_file=ca).build_ssl_context(),
    "others": lambda ca, own: build_client_tls_context(ca, None, None),
    "signer": lambda ca, own: _tls_context(
        RemoteSignerConfig(
            operator="0x" + "11" * 20,
            address="localhost:1",
            ca_file=ca,
            client_certificate_file=own,
            client_key_file=own,
        )
    ),
}


def issue(subject: str, key, issuer_key, extension: x509.ExtensionType) -> bytes:
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(
        x509.Name.from_rfc4514_string("CN=authority"),
        x509.Name.from_rfc4514_string(f"CN={subject}"),
        key.public_key(),
        x509.random_serial_number(),
        now - timedelta(days=1),
        now + timedelta(days=1),
    )
    return (
        builder.add_extension(extension, critical=False).sign(issuer_key, hashes.SHA256()).public_bytes(PEM)
    )


def write_files(folder: Path, *, is_authority: bool) -> tuple[Path, Path]:
    """Write an issuer's certificate, and a file with the key and the certificate of localhost."""
    issuer_key = ec.generate_private_key(ec.SECP256R1())
    key = ec.generate_private_key(ec.SECP256R1())
    ca = folder / "ca.pem"
    ca.write_bytes(issue("authority", issuer_key, issuer_key, x509.BasicConstraints(is_authority, None)))
    own = folder / "own.pem"
    own.write_bytes(
        issue("localhost", key, issuer_key, x509.SubjectAlternativeName([x509.DNSName("localhost")]))
        + key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    return ca, own


def shake_hands(context: ssl.SSLContext, own: Path, host: str) -> ssl.SSLObject:
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(own)
    upstream = ssl.MemoryBIO()
    downstream = ssl.MemoryBIO()
    client = context.wrap_bio(downstream, upstream, server_hostname=host)
    server = serving.wrap_bio(upstream, downstream, server_side=True)
    for side in (client, server) * 3:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return client


@pytest.mark.parametrize("client", CLIENTS)
def test_a_plain_authority_vouches_only_for_the_named_host(tmp_path: Path, client: str) -> None:
    ca, own = write_files(tmp_path, is_authority=True)
    context = CLIENTS[client](ca, own)
    assert shake_hands(context, own, "localhost").getpeercert()["subjectAltName"] == (("DNS", "localhost"),)
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        shake_hands(context, own, "other.test")


@pytest.mark.parametrize("client", CLIENTS)
def test_an_issuer_that_is_no_authority_is_refused(tmp_path: Path, client: str) -> None:
    ca, own = write_files(tmp_path, is_authority=False)
    with pytest.raises(ssl.SSLCertVerificationError, match="invalid CA"):
        shake_hands(CLIENTS[client](ca, own), own, "localhost")


def test_the_system_trust_store_stays_strict() -> None:
    assert build_client_tls_context(None, None, None).verify_flags & ssl.VERIFY_X509_STRICT
