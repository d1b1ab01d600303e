"""Distinguishes a delivery that runs out of gas from one that reverts, by simulating it again with more gas.

The error does not show the difference, because a contract can catch a nested call's lack of gas, and revert with a
reason of its own. Each function returns "" if more gas does not help, or if the endpoint cannot simulate that.
"""

from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from math import isqrt
from typing import TYPE_CHECKING, Any

from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.encoding.evm_code import op, when
from hourglass.chain.endpoints.rpc import RpcRefusedError, isolated
from hourglass.chain.gas_limits import GAS_CAP, GAS_MARGIN_PERCENT
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_kinds import CRE_RECEIVER_INTERFACE_ID, is_cre_receiver
from hourglass.workflow.definition import MAX_CONSUMER_GAS, Consumer
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.encoding.token_calls import is_false_token_result
from hourglass.workflow.handler.simulation import Simulation
from hourglass.workflow.identifiers import WORD_BYTES, Address
from hourglass.workflow.streams.actions import Action

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

SEARCH_STEPS = 6
"""The simulations that narrow a range of 500,000 to 10 million gas down to 5 %."""
WINDOW_S = 300.0
MAX_DIAGNOSES = 4
MAX_CONSUMERS = 4_096


@dataclass(slots=True)
class GasDiagnoses:
    """Rations the simulations, which take more gas than a consumer's limit, and would recur with every retry."""

    _windows: BoundedCache[Hashable, tuple[float, dict[Hashable, str]]] = field(
        default_factory=lambda: BoundedCache(MAX_CONSUMERS)
    )

    async def explain(self, consumer: Hashable, failure: Hashable, run: Callable[[], Awaitable[str]]) -> str:
        """Return the failure's diagnosis, or "" if the consumer has had `MAX_DIAGNOSES` others in this window."""
        ends_at, texts = self._windows.get(consumer, (0.0, {}))
        if loop_time() >= ends_at:
            self._windows.put_most_recent(consumer, (loop_time() + WINDOW_S, texts := {}))
        if failure not in texts and len(texts) < MAX_DIAGNOSES:
            texts[failure] = ""  # Concurrent and cancelled runs count too.
            texts[failure] = await run()
        return texts.get(failure, "")


async def explain_result_gas(
    chain: EvmChain, sender: Address, consumer: Consumer, certified: Sequence[Any], report: bytes = b""
) -> str:
    """Estimate a deliveries contract's call with a `CertifiedResult`. A destination chain needs its report too."""
    execution, _, workflow, creator, name, _, _, _, phase, *_, result = certified
    command = f"hourglass workflow deliver 0x{execution.hex()} {phase}"
    overrides = []
    if report:
        # `RemoteDeliveries` answers `startsFor` and `definitionOf` only during a delivery, so a mock replaces it.
        definition = op("mstore", 0, int.from_bytes(report[-2 * WORD_BYTES : -WORD_BYTES]))
        mock = op("mstore", 0, 1) + when(
            op("eq", op("calldatasize"), SELECTOR_BYTES + WORD_BYTES), definition
        )
        overrides.append({str(sender): {"code": "0x" + (mock + op("return", 0, WORD_BYTES)).hex()}})
        command += f" --chain {chain.chain_id}"
    data = load_contract("PriceFeed").encode_call("onResult", certified)
    with suppress(ChainError, RpcRefusedError, TypeError, ValueError):
        if await is_cre_receiver(chain, consumer.account):
            short_name = sha256(name.encode()).hexdigest()[:10].encode()
            metadata = workflow + short_name + creator + phase.to_bytes(2)
            data = CRE_RECEIVER_INTERFACE_ID + encode(["bytes", "bytes"], [metadata, result])
        call = {
            "from": str(sender),
            "to": str(consumer.account),
            "data": f"0x{data.hex()}",
            "gas": hex(GAS_CAP),
        }
        needed = int(await isolated(chain.rpc).request("eth_estimateGas", call, "latest", *overrides), 16)
        if needed > consumer.gas_limit:
            return _describe_need(needed, consumer.gas_limit, command)
    return ""


async def explain_action_gas(chain: Chain, action: Action) -> str:
    """Search for the gas that a tick's calls need. An estimate cannot, because the operators have signed the limit."""
    calls = [(call.to, call.data) for call in action.calls]

    async def suffices(gas: int) -> bool:
        outcomes = await chain.simulate_at(Simulation(action.forwarder, gas, calls), block)
        return all(
            outcome and not outcome.has_reverted and not is_false_token_result(data, outcome.data)
            for (_, data), outcome in zip(calls, outcomes, strict=False)
        )

    with suppress(ChainError):
        block = await chain.head()
        low = action.gas_limit
        high = MAX_CONSUMER_GAS
        if await suffices(high) and not await suffices(low):
            for _ in range(SEARCH_STEPS):
                middle = isqrt(low * high)
                low, high = (low, middle) if await suffices(middle) else (middle, high)
            return _describe_need(high, action.gas_limit)
    return ""


def _describe_need(needed: int, limit: int, command: str = "") -> str:
    text = f"the call ran out of gas: it needs about {round(needed, -3):,}, and its `gas_limit` is {limit:,}."
    if needed > MAX_CONSUMER_GAS:
        return f"{text} No limit can exceed {MAX_CONSUMER_GAS:,}, so divide the work among several phases"
    advised = min(round(needed * (100 + GAS_MARGIN_PERCENT) // 100, -4), MAX_CONSUMER_GAS)
    text += f" For later calls, give the phase `deliver_to=Consumer(…, gas_limit={advised:_})`"
    rescue = f". To deliver this result, the creator runs `{command} --gas-limit {advised}`"
    return text + rescue if command else text
