"""Resolves the `$name` references to a network's contracts in the constructor arguments of `hourglass.yaml`."""

from collections.abc import Mapping
from contextlib import suppress

from hourglass.chain.client import EvmChain
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.guards import read_guard_address
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

References = Mapping[str, Address | int | bytes]
"""The values of `$name` references, by name without the dollar sign."""

MACHINE_VIEWS = {"avs": "avs", "verifier": "verifier", "ecdsa_verifier": "ecdsaVerifier"}
"""The state machine's view for each reference. EigenLayer's verifiers have the same address on every chain."""


async def read_references(
    source: EvmChain, creator: Address | None, deliveries: Address | None, destination: EvmChain | None = None
) -> dict[str, Address | int]:
    """Return the references for contracts on the source chain, or on `destination`. Raises ChainError.

    `deliveries` is the Deliveries or RemoteDeliveries contract on that chain, and `$guard` is that contract's guard. A
    reference to something that the network lacks is omitted.
    """
    found = {"creator": creator, "deliveries": deliveries, "state_machine": source.state_machine}
    for name, view in MACHINE_VIEWS.items():
        with suppress(RevertedError):
            (found[name],) = await source.view(source.machine, source.state_machine, view)
    if deliveries is not None:
        found["guard"] = await read_guard_address(destination or source, deliveries)
    addresses = {name: address for name, address in found.items() if address and address != ZERO_ADDRESS}
    return {**addresses, "source_chain_id": source.chain_id}
