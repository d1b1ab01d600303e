"""Checks a node's keys, secret file permissions, TLS certificates, tokens and BLS library."""

import os
import time
from collections.abc import AsyncIterator, Callable, Iterator
from functools import partial

from cryptography import x509

from agent.config import AgentConfig
from aggregator.config import AggregatorConfig
from aggregator.console.access import ConsoleAccess
from hourglass.bls.selection import select_backend
from hourglass.bls.signatures import SLOW_BACKEND_ADVICE, slow_backend_warning
from hourglass.checks.node.folders import find_folder_problem
from hourglass.checks.node.resources import NetworkNodeConfig, NodeResources
from hourglass.checks.results import CheckResult, CheckStatus, passes, stops, warns
from hourglass.errors import ConfigError
from hourglass.monitoring.alerts.webhook import Webhook
from hourglass.reasons import Reason
from hourglass.secrets.files import read_headers
from hourglass.settings.exposed_secrets import chmod_command, exposed_secrets, referenced_files

CERTIFICATE_SETTINGS = ("certificate_file", "client_certificate_file")
"""The settings that hold the paths of this node's TLS certificates."""
COLD_NOTE = (
    ". The settings name no account key, as recommended. Other nodes need release 0.7.0 or later to count this node's "
    "observations."
)
DAY_S = 86_400
EXPIRY_WARNING_S = 14 * DAY_S
"""The check warns if a TLS certificate expires within this many seconds. Automatic renewal normally happens earlier."""


async def check_keys(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that each key can be decrypted and is on the right curve. A remote key must sign a test message."""
    keys = resources.keys.get_or_raise_cause()
    set_keys = "".join(
        f", {curve.name} key for {operator_set}" for operator_set, curve in keys.public_keys or ()
    )
    settings = resources.settings
    is_cold = not isinstance(settings, AggregatorConfig) and settings.operator is not None
    yield passes(f"{keys.address}{set_keys}{COLD_NOTE if is_cold else ''}")


async def check_key_lock_folder(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the folder for key locks exists and is writable."""
    settings = resources.settings
    if isinstance(settings, AggregatorConfig) or settings.key_locks is None:
        return
    if isinstance(settings, AgentConfig) and settings.signer is not None:
        return  # the remote signer holds the keys and their locks
    folder = settings.key_locks
    advice = "Create or mount one folder for all processes of this machine."
    if (problem := find_folder_problem(folder, advice)) is not None:
        yield problem
    elif not os.access(folder, os.W_OK | os.X_OK):
        yield stops(f"This user may not write to {folder}.", advice=f"chmod 1777 {folder}")
    else:
        yield passes(f"Locks are in {folder}.")


async def check_secret_permissions(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Warn about each secret file that other users of this machine can read."""
    exposed = list(exposed_secrets(resources.settings))
    for path in exposed:
        message = "Every user of this machine can read this secret."
        yield warns(message, advice=chmod_command(path), about=str(path))
    if not exposed:
        yield passes("Only their owner can read files with secrets.")


async def check_tls_certificates(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that this node's TLS certificates are readable and not about to expire."""
    for path in referenced_files(resources.settings, CERTIFICATE_SETTINGS):
        try:
            certificate = x509.load_pem_x509_certificate(path.read_bytes())
        except (OSError, ValueError) as error:
            problem = getattr(error, "strerror", None) or "The file has no PEM certificate"
            yield stops(f"{problem}.", Reason.KEY_UNUSABLE, about=str(path))
        else:
            yield evaluate_expiry(certificate.not_valid_after_utc.timestamp(), str(path))


def evaluate_expiry(expires_at: float, about: str) -> CheckResult:
    """Evaluate a TLS certificate that expires at the Unix time `expires_at`."""
    remaining_s = expires_at - time.time()
    if remaining_s <= 0:
        return stops("It has expired.", advice="Renew it.", about=about)
    verdict = CheckStatus.WARNS if remaining_s < EXPIRY_WARNING_S else CheckStatus.PASSES
    message = f"It expires in {remaining_s / DAY_S:.0f} days."
    return CheckResult(
        verdict, message, advice="Renew it." if verdict is CheckStatus.WARNS else "", about=about
    )


async def check_tokens(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that each token file is valid. A node reads these files at startup and exits if one is invalid."""
    for setting, read in _token_readers(resources.network_settings):
        try:
            read()
        except ConfigError as error:
            yield CheckResult.from_error(error, CheckStatus.STOPS, about=setting)
        else:
            yield passes("The token can be read.", about=setting)


def _token_readers(settings: NetworkNodeConfig) -> Iterator[tuple[str, Callable[[], object]]]:
    if settings.alerts is not None and settings.alerts.token_file is not None:
        yield "alerts.token_file", partial(Webhook.from_config, settings.alerts)
    if settings.tracing is not None and settings.tracing.headers_file is not None:
        yield "tracing.headers_file", partial(read_headers, settings.tracing.headers_file, None)
    console = settings.console if isinstance(settings, AggregatorConfig) else None
    if console is not None and console.token_file is not None:
        yield "console.token_file", partial(ConsoleAccess.read, console.token_file)


async def check_bls_backend(_: NodeResources) -> AsyncIterator[CheckResult]:
    """Warn if BLS signatures use the slow pure-Python implementation, and report the WebAssembly fallback."""
    if (warning := slow_backend_warning()) is not None:
        yield warns(warning, advice=SLOW_BACKEND_ADVICE)
    elif failures := select_backend().failures:
        yield passes(f"BN254 signatures use mcl's WebAssembly build. {failures}")
