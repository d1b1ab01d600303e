"""Serves repeated reads of an idle chain, and of unchanged YAML files, from memory.

Two thirds of a command's requests poll the head block or repeat a call at the same block. Use the cache only if every
change of a chain comes from the test's own process and goes to one URL: no nodes, proxies, interval mining or commands
in other processes.
"""

import asyncio
from collections import defaultdict
from copy import copy, deepcopy
from dataclasses import dataclass, field, replace
from functools import cache as memoize
from typing import Any

import pytest

from hourglass.chain.endpoints.http import Rpc
from hourglass.client.web3_chain import open_web3_chain
from hourglass.operations.project.settings import ProjectConfig
from hourglass.settings.loading import check_settings
from hourglass.settings.raw_settings import RawSettings
from hourglass.settings.yaml_text import YamlText

STATE_READS = frozenset({"eth_call", "eth_getBalance", "eth_getCode"})
CACHED_READS = frozenset({*STATE_READS, "eth_chainId", "eth_getBlockByNumber"})
UNCACHED_READS = frozenset(
    {
        "eth_createAccessList",
        "eth_estimateGas",
        "eth_getLogs",
        "eth_getTransactionCount",
        "eth_maxPriorityFeePerGas",
        "eth_simulateV1",
    }
)
SENDS = frozenset({"eth_sendRawTransaction", "eth_sendTransaction"})


@dataclass
class Cache:
    """The responses of one endpoint since the last request that could have changed its chain."""

    responses: dict[str, Any] = field(default_factory=dict)
    unmined: set[str] = field(default_factory=set)
    """The sent transactions without a receipt. Anvil mines them in the background, so nothing is cached meanwhile."""
    awaited_head: int = 0
    """The block of the latest receipt, until anvil has returned it as the head. Anvil publishes the receipt first."""

    def record(self, method: str, response: Any) -> None:
        if method in SENDS:
            self.unmined.add(response)
        elif method == "eth_getTransactionReceipt" and response:
            self.unmined.discard(response["transactionHash"])
            self.awaited_head = max(self.awaited_head, int(response["blockNumber"], 16))
        elif (
            method == "eth_getBlockByNumber" and response and int(response["number"], 16) >= self.awaited_head
        ):
            self.awaited_head = 0

    def is_cacheable(self, method: str, parameters: tuple[Any, ...], response: Any) -> bool:
        is_pinned = method not in STATE_READS or "latest" not in parameters
        return is_pinned and response is not None and not (self.unmined or self.awaited_head)


def cache_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    """Cache the reads of every endpoint until the test ends. Any other request empties the endpoint's cache."""
    caches, request = defaultdict[str, Cache](Cache), Rpc.request

    async def request_once(rpc: Rpc, method: str, *parameters: Any) -> Any:
        cache = caches[rpc.url]
        if method in UNCACHED_READS or "pending" in parameters:
            return await request(rpc, method, *parameters)
        if method not in CACHED_READS:
            try:
                response = await request(rpc, method, *parameters)
                cache.record(method, response)
                return response
            finally:
                # Reads that are still in flight fill the discarded dictionary.
                cache.responses = {}
        responses, key = cache.responses, repr((method, parameters))
        if key in responses:
            await asyncio.sleep(0)
            return copy(responses[key])
        response = await request(rpc, method, *parameters)
        cache.record(method, response)
        if cache.is_cacheable(method, parameters, response):
            responses[key] = copy(response)
        return response

    def stop_caching_and_open(*arguments: Any, **options: Any) -> Any:
        """A `Client` without a network file sends through web3.py, so the cache would miss its transactions."""
        monkeypatch.setattr(Rpc, "request", request)
        return open_web3_chain(*arguments, **options)

    monkeypatch.setattr(Rpc, "request", request_once)
    monkeypatch.setattr("hourglass.client.client.open_web3_chain", stop_caching_and_open)


def cache_yaml(monkeypatch: pytest.MonkeyPatch) -> None:
    """Parse and validate each YAML text once until the test ends.

    One `release publish` loads hourglass.yaml many times.
    """
    parse, projects = memoize(YamlText.read), dict[str, ProjectConfig]()

    def check_once(given: RawSettings, model: type[ProjectConfig]) -> ProjectConfig:
        key = repr((model, given.file, given.values))
        if key not in projects:
            projects[key] = check_settings(given, model)
        return projects[key]

    monkeypatch.setattr("hourglass.operations.project.settings.check_settings", check_once)
    monkeypatch.setattr(
        YamlText, "read", lambda text: replace(parse(text), values=deepcopy(parse(text).values))
    )
