"""Steps that deploy the contracts and configure the state machine."""

from hourglass.avs.deployment import MACHINE, AvsDeployment, ContractCreation
from hourglass.avs.planning.changes import Change, Findings, Note, Target
from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.create2 import FACTORY
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address


def state_machine(deployment: AvsDeployment) -> Target:
    """Return the state machine as the target of calls."""
    return Target(deployment.source, MACHINE, deployment.source.addresses["state_machine"])


def describe_creation(role: str, creation: ContractCreation) -> tuple[str, CallContract]:
    """Return the description and the call that deploy a contract."""
    description = f"deploy {role.replace('_', ' ')} ({creation.contract}) at {creation.address}"
    return description, CallContract(FACTORY, creation.salt + creation.code)


async def deploy_contracts(deployment: AvsDeployment) -> Findings:
    """Deploy each contract that has no code yet."""
    for site in deployment.sites.values():
        for role, creation in site.creations.items():
            if not creation.is_deferred and not await site.chain.has_code(creation.address):
                yield Change(site.chain_id, *describe_creation(role, creation), None, creation.address)


async def configure_state_machine(deployment: AvsDeployment) -> Findings:
    """Set the aggregators, the ECDSA verifier and the maximum table age."""
    config = deployment.config
    site = deployment.source
    machine = state_machine(deployment)
    aggregators = [Address.parse(address) for address in config.aggregators]
    if list(await machine.read("aggregators", default=())) != aggregators:
        yield machine.change(
            f"set the aggregators to {', '.join(config.aggregators)}", "setAggregators", aggregators
        )
    verifier = site.find_verifier("ecdsa")
    if verifier and await machine.read("ecdsaVerifier", default=ZERO_ADDRESS) == ZERO_ADDRESS:
        yield machine.change(f"set the ECDSA verifier to {verifier}", "setEcdsaVerifier", verifier)
    age_s: int | None = MAX_TABLE_AGE_S
    if await site.chain.has_code(machine.address):
        age_s = await site.chain.view_or_none(load_contract(MACHINE), machine.address, "maxTableAge")
    if age_s is None:
        yield Note(
            site.chain_id, "The state machine is too old to limit table age: run `hourglass deploy upgrade`."
        )
    elif age_s != (wanted_s := config.chain.max_table_age_s):
        yield machine.change(f"set the maximum table age to {wanted_s} s", "setMaxTableAge", wanted_s)
