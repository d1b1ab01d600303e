"""Runs the guide from `uv init` to a release, with the files and commands taken from the page."""

import hashlib
import json
import re
import sysconfig
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from e2e.test_tutorial import Terminal, wait_for_output
from support.cases.wheel_samples import write_wheel
from support.guides.pages import blocks
from support.machines.wheels import copy_source
from support.waiting import TIMEOUT_S

pytestmark = pytest.mark.network


GUIDE = "docs/developers/libraries.md"
SMALL_PANDAS = """
import json

class Series(dict):
    def to_json(self):
        return json.dumps(self)
"""
SMALL_OPENAI = """
from types import SimpleNamespace
from openai_url import URL

class AsyncOpenAI:
    def __init__(self, api_key, http_client):
        self.responses, self.key, self.http = self, api_key, http_client

    async def create(self, **body):
        response = await self.http.post(URL, json=body, headers={"Authorization": f"Bearer {self.key}"})
        return SimpleNamespace(output_text=response.json()["output"][0]["content"][0]["text"])
"""


class Server(SimpleHTTPRequestHandler):
    """A package index, and an LLM whose answer is 40 plus the number of funded chains in the question."""

    def do_POST(self) -> None:
        question = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["input"]
        funded = sum(ether > 0 for ether in json.loads(question.splitlines()[-1]).values())
        content = [{"type": "output_text", "text": str(40 + funded)}]
        body = json.dumps({"output": [{"type": "message", "content": content}]}).encode()
        self.send_response(200 if self.headers["Authorization"] == "Bearer local-test-key" else 401)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextmanager
def serve(folder: Path) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Server, directory=folder)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def write_small_index(folder: Path) -> None:
    """Publish small versions of the guide's packages, and one that links to the Hourglass under test."""
    link = {
        "link.pth": f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n",
        "link-1.0.dist-info/entry_points.txt": "[console_scripts]\nhourglass = hourglass.cli.app:main\n",
    }
    for name, files, requires in (
        ("link", link, ()),
        ("pandas", {"pandas.py": SMALL_PANDAS}, ()),
        ("openai", {"openai.py": SMALL_OPENAI}, ("openai-url",)),
        ("openai_url", {"openai_url.py": "URL = 'https://api.openai.com/v1/responses'"}, ()),
    ):
        wheel = write_wheel(folder / name.replace("_", "-"), name, {**files}, requires=requires)
        sha256 = hashlib.sha256(wheel.read_bytes()).hexdigest()
        wheel.with_name("index.html").write_text(f'<a href="{wheel.name}#sha256={sha256}">{wheel.name}</a>')


@pytest.mark.timeout(15 * TIMEOUT_S)
@pytest.mark.parametrize("is_real", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_uv_project_becomes_a_release(is_real: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    create, add, start, publish = scripts = blocks(GUIDE, "sh")
    assert len("".join(scripts).splitlines()) <= 10
    terminal = Terminal(tmp_path)
    monkeypatch.setenv("LLM_KEY", "local-test-key")
    monkeypatch.delenv("VIRTUAL_ENV", raising=False)
    with serve(tmp_path / "index") as url:
        if is_real:
            copy_source(tmp_path / "hourglass-workflow")
        else:
            write_small_index(tmp_path / "index")
            add = add.replace("../hourglass-workflow[local]", "link")
            monkeypatch.delenv("PIP_INDEX_URL", raising=False)
            monkeypatch.setenv("UV_DEFAULT_INDEX", url)
            monkeypatch.setenv("UV_NO_CACHE", "1")
        terminal.run(create)
        terminal.run(add)
        if not is_real:
            monkeypatch.delenv("UV_DEFAULT_INDEX")  # the commands must find the index in uv.lock
        terminal.save_files(GUIDE)
        with terminal.running(f"{start.strip()} --mock api.openai.com={url}") as network:
            wait_for_output(network, "each saved change")
            output = terminal.run(f"export XDG_CACHE_HOME={tmp_path}/cache; exec 2>&1\n{publish}")
    assert "test-loaded" not in output
    assert re.search(r"^result +42$", output, re.MULTILINE), output
