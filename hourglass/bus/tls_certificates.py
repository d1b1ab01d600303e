"""Creates a private certificate authority (CA) for a bus, and the server certificates that it signs."""

import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

CA_VALIDITY = timedelta(days=3_650)
"""Validity of the CA certificate. It is long because a new CA certificate must be copied to every node."""
SERVER_VALIDITY = timedelta(days=365)
RENEWAL_WINDOW = timedelta(days=60)
"""The next run of `hourglass bus init` renews a certificate that expires within this time."""
CLOCK_SKEW_ALLOWANCE = timedelta(hours=1)


@dataclass(frozen=True, slots=True)
class IssuedCertificate:
    """A certificate and its key, both as PEM."""

    certificate: bytes
    key: bytes


def create_certificate_authority(now: datetime) -> IssuedCertificate:
    """Create a self-signed CA for one bus. `now` must be timezone-aware."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Hourglass bus authority")])
    usage = x509.KeyUsage(
        key_cert_sign=True,
        crl_sign=True,
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    certificate = (
        _certificate_builder(name, name, key, now, CA_VALIDITY)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(usage, critical=True)
        .sign(key, hashes.SHA256())
    )
    return _as_pem(certificate, key)


def issue_server_certificate(
    authority: IssuedCertificate, hosts: Sequence[str], now: datetime, *, in_cluster: bool = False
) -> IssuedCertificate:
    """Issue a server certificate for these host names and IP addresses.

    With `in_cluster`, the certificate also authenticates the server to its cluster peers, which grants full access.
    """
    issuer = x509.load_pem_x509_certificate(authority.certificate)
    issuer_key = serialization.load_pem_private_key(authority.key, password=None)
    if not isinstance(issuer_key, ec.EllipticCurvePrivateKey):
        raise ValueError("the CA's private key is not an elliptic-curve key")
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Hourglass bus")])
    usages = [ExtendedKeyUsageOID.SERVER_AUTH, *([ExtendedKeyUsageOID.CLIENT_AUTH] if in_cluster else [])]
    certificate = (
        _certificate_builder(name, issuer.subject, key, now, SERVER_VALIDITY)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(
            x509.SubjectAlternativeName([_to_general_name(host) for host in hosts]), critical=False
        )
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), critical=False
        )
        .sign(issuer_key, hashes.SHA256())
    )
    return _as_pem(certificate, key)


def is_valid_for_hosts(certificate: bytes, hosts: Sequence[str], now: datetime) -> bool:
    """Return True if the certificate is unexpired and covers exactly these hosts."""
    parsed = x509.load_pem_x509_certificate(certificate)
    names = parsed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return set(names) == {_to_general_name(host) for host in hosts} and now < parsed.not_valid_after_utc


def expires_soon(certificate: bytes, now: datetime) -> bool:
    """Return True if the certificate is due for renewal."""
    return expiry_of(certificate) <= now + RENEWAL_WINDOW


def expiry_of(certificate: bytes) -> datetime:
    """Return the certificate's expiry time."""
    return x509.load_pem_x509_certificate(certificate).not_valid_after_utc


def _certificate_builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, now: datetime, life: timedelta
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_SKEW_ALLOWANCE)
        .not_valid_after(now + life)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _to_general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _as_pem(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> IssuedCertificate:
    secret = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return IssuedCertificate(certificate.public_bytes(serialization.Encoding.PEM), secret)
