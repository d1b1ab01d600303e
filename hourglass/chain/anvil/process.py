"""Starts and stops anvil."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.anvil.installation import find_anvil
from hourglass.chain.transactions.account import Account
from hourglass.runtime.process_group import child_process_group, stop_process
from hourglass.settings.usage_errors import invalid_config_error

START_TIMEOUT_S = 60.0
LISTENING_PREFIX = "Listening on "
KEY_HEX_LENGTH = 66
ERROR_TAIL_LINES = 20
OUTPUT_TAIL_BYTES = 4096


async def anvil_command(chain_id: int) -> tuple[str, ...]:
    """Return the command line of an anvil that listens on the loopback interface. Raises ConfigError."""
    return await asyncio.to_thread(find_anvil), "--host", "127.0.0.1", "--chain-id", str(chain_id)


@dataclass(frozen=True, slots=True)
class AnvilProcess:
    """A running anvil subprocess."""

    arguments: tuple[str, ...]
    handle: asyncio.subprocess.Process
    address: str
    accounts: tuple[Account, ...]
    drain: asyncio.Task[None]
    output_tail: bytearray
    """The end of what anvil has printed since it began to listen."""

    @classmethod
    async def start(cls, arguments: tuple[str, ...], *extra_arguments: str) -> AnvilProcess:
        """Run the command line `arguments` until anvil listens. Raises ConfigError with its last output."""
        handle = await asyncio.create_subprocess_exec(
            *arguments,
            *extra_arguments,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            process_group=child_process_group(),
        )
        assert handle.stdout is not None
        try:
            address, accounts = await _wait_until_listening(handle.stdout)
        except BaseException:
            await stop_process(handle)
            raise
        tail = bytearray()
        return cls(
            arguments, handle, address, accounts, asyncio.create_task(_drain(handle.stdout, tail)), tail
        )

    async def stop(self) -> None:
        """Stop anvil."""
        self.drain.cancel()
        await stop_process(self.handle)


async def _wait_until_listening(output: asyncio.StreamReader) -> tuple[str, tuple[Account, ...]]:
    """Parse anvil's startup output and return its listen address and development accounts."""
    lines: list[str] = []
    secrets: list[bytes] = []
    with suppress(TimeoutError):
        async with asyncio.timeout(START_TIMEOUT_S):
            while line := (await output.readline()).decode("utf-8", errors="replace"):
                lines.append(line)
                if line.startswith(LISTENING_PREFIX):
                    accounts = tuple(Account(address_of(secret), secret) for secret in secrets)
                    return line.removeprefix(LISTENING_PREFIX).strip(), accounts
                word = line.split()[-1] if line.split() else ""
                # Keys are numbered, as in "(0) 0x…". A fork also prints its block's hash.
                if line.startswith("(") and word.startswith("0x") and len(word) == KEY_HEX_LENGTH:
                    secrets.append(bytes.fromhex(word[2:]))
    raise invalid_config_error(f"anvil did not start: {''.join(lines[-ERROR_TAIL_LINES:])}")


async def _drain(output: asyncio.StreamReader, tail: bytearray) -> None:
    """Read anvil's output, since a full pipe would block the process, and keep its end."""
    while chunk := await output.read(2**16):
        tail += chunk
        del tail[:-OUTPUT_TAIL_BYTES]
