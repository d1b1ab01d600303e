"""Lets one operator of the launch guide follow the operator quickstart instead, with a Safe as its account."""

import re
import shlex
import shutil
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from string import Template
from typing import Any

import yaml
from aiohttp import web
from support.chain.real_safe import RealSafe
from support.guides.launch_guide import BATCH_FILE, Reader, Terminal
from support.guides.pages import blocks
from support.servers.web_server import listening

from hourglass.localnet.nats_server import free_port

PAGE = "docs/operators.md"
OPERATOR = "operator-5"


def hourglass_commands(page: str, heading: str) -> list[str]:
    """Return the `hourglass` commands under a heading. The others need systemd."""
    lines = "".join(blocks(page, "sh", heading, until="\n## ")).splitlines()
    return [line for line in lines if line.startswith("hourglass ")]


@dataclass
class QuickstartReader(Reader):
    """A reader of the launch guide, except for `OPERATOR`."""

    _api_port: int = 0

    @property
    def _terminal(self) -> Terminal:
        return next(terminal for terminal in self.terminals["operator"] if terminal.name == OPERATOR)

    @property
    def _home(self) -> Path:
        """The folder that takes the place of /var/lib/hourglass."""
        return self.folder / OPERATOR / "operator"

    async def _start_chains(self, owner: Terminal, words: list[str]) -> None:
        await super()._start_chains(owner, words)
        file = self.settings("avs.yaml")
        source = str(file["chain"]["chain_id"])
        safe = self._terminal.safes[source] = await RealSafe.deploy(self.chains[source])
        self._terminal.variables["SAFE"] = str(safe.address)
        self.edit("avs.yaml", {"operators": [*file["operators"][:-1], str(safe.address)]})
        (self.folder / OPERATOR / "account.key").unlink()

    async def _enter_as(self, terminal: Terminal, chain: str, line: str) -> None:
        if line.startswith("hourglass workflow cancel"):
            await self._verify()
            await self._monitor()
        if terminal.name != OPERATOR or line.startswith("cd "):
            await super()._enter_as(terminal, chain, line)
        elif line.startswith("hourglass avs join"):
            await self._join()
        elif line.startswith("hourglass agent run"):
            await self._configure()
            await super()._enter_as(terminal, chain, line)
        elif line.startswith("hourglass agent approve"):
            await self._approve()
        else:
            (show,) = hourglass_commands("docs/operators/join-an-avs.md", "## Collect your pay")
            assert terminal.variables["SAFE"] in await self._run_at_home(show)

    async def _run_at_home(self, line: str) -> str:
        terminal = Terminal(OPERATOR, self._home, self._terminal.variables, self._terminal.safes)
        values = self.values[""] | terminal.variables
        output = await self.run(terminal, shlex.split(Template(line).substitute(values)))
        self._terminal.exit_code = terminal.exit_code
        return output

    async def _repeat_until(self, line: str, pattern: str = "") -> None:
        """Run a command until it succeeds with this pattern in its output."""
        await self.repeat(
            line,
            partial(self._run_at_home, line),
            lambda output: re.search(pattern, output) and not self._terminal.exit_code,
        )

    async def _join(self) -> None:
        self._home.mkdir(mode=0o700)
        shutil.copy(self.folder / "invitation.yaml", self._home)
        (shown,) = hourglass_commands(PAGE, "## 2. Join the AVS")
        # The launch guide's test expects operators with equal stakes.
        join = shown.replace("--allocate 10%", "--allocate 50%")

        def needs_only_the_owner(output: str) -> bool:
            return self.has_joined(output) and not BATCH_FILE.search(output)

        output = await self.repeat(join, partial(self._run_at_home, join), needs_only_the_owner)
        self._note_printed("BUS_KEYS", join, output)

    async def _configure(self) -> None:
        self._api_port = await free_port()
        shown = blocks(PAGE, "yaml", "## 3. Start the agent")[0]
        own = shown.replace("9000", str(self._api_port)).replace("/run/lock/hourglass", str(self._home))
        self.edit(self._home / "agent.yaml", yaml.safe_load(own))

    async def _approve(self) -> None:
        before, review, approve, after = (
            line.replace("0x…", "$DIGEST") for line in hourglass_commands(PAGE, "## 4. Review")
        )
        await self._repeat_until(before, r"\bwaiting for approval\b")
        assert 'return Decimal("5001.00")' in await self._run_at_home(review)
        await self._run_at_home(approve)
        await self._repeat_until(after, r"\bready\b")

    async def _verify(self) -> None:
        health, doctor, score = hourglass_commands(PAGE, "## 5. Verify")
        await self._repeat_until(f"{health} http://127.0.0.1:{self._api_port}")
        await self._repeat_until(doctor)
        await self._run_at_home(score)

    async def _monitor(self) -> None:
        alerts: list[Any] = []

        async def receive(request: web.Request) -> web.Response:
            alerts.append(await request.json())
            return web.Response()

        test_alerts, read_terms = hourglass_commands(PAGE, "## 6. Monitor")
        (shown,) = blocks(PAGE, "yaml", "## 6. Monitor")
        async with listening(web.post("/hook", receive)) as url:
            own = shown.replace("https://alerts.example.org", url)
            self.edit(self._home / "agent.yaml", yaml.safe_load(own))
            await self._run_at_home(test_alerts)
        assert alerts
        terms = await self._run_at_home(read_terms)
        assert re.search(r"^slashing +Stake in operator set 1", terms, re.MULTILINE), terms
        assert not BATCH_FILE.search(terms), terms
