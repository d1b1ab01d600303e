"""Chooses the identity under which an agent receives requests from the bus."""

from agent.config import AgentConfig
from hourglass.bus.config import BusConfig
from hourglass.bus.nats_client import has_credentials
from hourglass.bus.permissions import node_inbox_prefix
from hourglass.workflow.identifiers import Address


def resolve_bus_config(config: AgentConfig) -> BusConfig:
    """Return the agent's bus settings, with an inbox that tells it apart from the operator's agents for other AVSs.

    A consumer is named after the operator and the inbox, and a bus key determines the inbox. On a bus without
    authentication, the AVS takes the key's place. An agent with `operator_key` keeps the name that earlier releases
    use, because they can run with the same settings and look for a second agent only under that name.
    """
    bus = config.bus
    avss = {Address.parse(operator_set.avs) for operator_set in config.operator_sets}
    if has_credentials(bus) or bus.inbox_prefix or config.operator_key is not None or len(avss) != 1:
        return bus
    return bus.model_copy(update={"inbox_prefix": node_inbox_prefix(avss.pop().hex())})
