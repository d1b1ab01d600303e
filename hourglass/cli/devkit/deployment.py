"""Deploys a DevKit project's contracts: the registrar on L1, and the state machine and its extensions on L2."""

from importlib import resources
from pathlib import Path
from typing import Any, Literal

from hourglass.avs.direct.anvil_accounts import reject_anvil_accounts
from hourglass.avs.direct.contracts import REGISTRAR, deploy_core, deploy_registrar
from hourglass.avs.direct.local_tables import (
    ECDSA_TABLE,
    TABLE,
    LocalTables,
    TableMember,
    deploy_bn254_set,
    deploy_ecdsa_set,
)
from hourglass.avs.direct.mailbox import deploy_local_mailbox
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.planning.direct import DirectSetup
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S
from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.accounts import open_context_payer, parse_private_key
from hourglass.cli.devkit.context import (
    DELIVERIES,
    GUARD,
    RELEASES,
    SCHEDULES,
    STATE_MACHINE,
    TASK_MAILBOX,
    DevkitContext,
    ProjectSettings,
)
from hourglass.cli.devkit.keystores import decrypt_bls_key, decrypt_ecdsa_key
from hourglass.cli.devkit.mailbox import configure_eigenlayer_mailbox, executor_set, task_terms
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

ABI_FOLDER = Path("contracts/abi")
"""The folder from which DevKit reads contract ABIs."""
MACHINE = "WorkflowStateMachine"
REGISTRAR_NAME = "workflowAVSRegistrar"
"""DevKit identifies the registrar as the deployed contract whose name contains "avsregistrar"."""
CONTEXT_ENTRIES = {
    "state_machine": (STATE_MACHINE, MACHINE),
    "implementation": (f"{STATE_MACHINE}Implementation", MACHINE),
    "registry": ("workflowRegistry", "WorkflowRegistry"),
    "trigger_conditions": ("triggerConditions", "TriggerConditions"),
    "deliveries": (DELIVERIES, "GuardedDeliveries"),
    "schedules": (SCHEDULES, "Schedules"),
    "guard": (GUARD, "Guard"),
    "releases": (RELEASES, "Releases"),
}
"""The name in DevKit's context and the ABI of each deployed contract, by role."""


async def deploy_l2(context: DevkitContext, project: ProjectSettings) -> dict[str, Any]:
    """Deploy the L2 contracts, and return the output of the `deployL2Contracts` script.

    The deployer becomes the admin, and the application's account is authorized to register workflows. Raises
    ConfigError for invalid settings, or ChainError if a transaction fails.
    """
    app = address_of(parse_private_key(context.app_private_key, "app_private_key"))
    aggregators = [Address.parse(operator.address) for operator in project.aggregator.operators]
    async with open_context_payer(
        context.chains.l2, context.deployer_private_key, "deployer_private_key"
    ) as payer:
        aggregator_accounts = {
            f"aggregator.operators[{index}]": address for index, address in enumerate(aggregators)
        }
        accounts = {"deployer_private_key": payer.address, "app_private_key": app, **aggregator_accounts}
        await reject_anvil_accounts(payer.chain.rpc, accounts)
        deployed: dict[str, tuple[str, Address]] = {}
        if project.workflow.verifier == "local":
            tables = await _deploy_local_tables(payer, context, project)
            verifier, ecdsa = tables.bn254, tables.ecdsa
            deployed["operatorTable"] = TABLE, verifier
            deployed["ecdsaOperatorTable"] = ECDSA_TABLE, ecdsa
            mailbox: Address | None = await deploy_local_mailbox(
                payer, tables, executor_set(context, project), task_terms(project)
            )
        else:
            verifier = await _eigenlayer_contract(payer, context, "l2", "bn254_certificate_verifier")
            ecdsa = await _eigenlayer_contract(payer, context, "l2", "ecdsa_certificate_verifier")
            mailbox = await configure_eigenlayer_mailbox(payer, context, project)
        if mailbox is not None:
            deployed[TASK_MAILBOX] = "TaskMailbox", mailbox
        setup = DirectSetup(
            payer.address,
            Address.parse(context.avs.address),
            EigenLayerAddresses(bn254_verifier=str(verifier), ecdsa_verifier=str(ecdsa)),
            aggregators,
            creators=[app],
            # No transporter renews local operator tables.
            max_table_age_s=0 if project.workflow.verifier == "local" else MAX_TABLE_AGE_S,
        )
        site = await deploy_core(payer, setup)
    deployed |= {name: (contract, site.addresses[role]) for role, (name, contract) in CONTEXT_ENTRIES.items()}
    return {
        "deployed_l2_contracts": [
            write_deployed_contract_entry(name, *deployment) for name, deployment in deployed.items()
        ]
    }


async def _eigenlayer_contract(
    payer: Payer, context: DevkitContext, layer: Literal["l1", "l2"], name: str
) -> Address:
    """Return an EigenLayer contract's address. Raises ConfigError(INVALID_CONFIG) if no code is deployed there."""
    address = context.eigenlayer_address(layer, name)
    if not await payer.chain.has_code(address):
        raise invalid_config_error(
            f"There is no contract at the context's eigenlayer.{layer}.{name}, {address}: start the devnet as a fork "
            "of a chain that has EigenLayer, or set workflow.verifier to `local` in "
            f".hourglass/context/{context.name}.yaml."
        )
    return address


def write_deployed_contract_entry(name: str, contract: str, address: Address) -> dict[str, str]:
    """Write a contract's ABI file, and return the contract's entry for DevKit's list of deployed contracts."""
    return {"name": name, "address": str(address), "abi": str(write_abi(contract))}


def write_abi(contract: str) -> Path:
    """Write a contract's ABI into the project, and return the file's path relative to the project folder."""
    source = resources.files("hourglass.chain").joinpath("abi", f"{contract}.json")
    ABI_FOLDER.mkdir(parents=True, exist_ok=True)
    path = ABI_FOLDER / f"{contract}.json"
    path.write_text(source.read_text("utf-8"), "utf-8")
    return path


async def deploy_l1(context: DevkitContext, project: ProjectSettings) -> dict[str, Any]:
    """Deploy the registrar on L1, and return the output of the `deployL1Contracts` script.

    Deploys nothing if the verifier is local. Raises ConfigError before any transaction is sent, or ChainError if a
    transaction fails.
    """
    if project.workflow.verifier == "local":
        print_note("The verifier is local: L1 needs no contracts.")
        return {"deployed_l1_contracts": []}
    manager = context.eigenlayer_address("l1", "allocation_manager")
    async with open_context_payer(
        context.chains.l1, context.deployer_private_key, "deployer_private_key"
    ) as payer:
        await _eigenlayer_contract(payer, context, "l1", "allocation_manager")
        registrar = await deploy_registrar(payer, manager, Address.parse(context.avs.address))
    return {"deployed_l1_contracts": [write_deployed_contract_entry(REGISTRAR_NAME, REGISTRAR, registrar)]}


async def _deploy_local_tables(payer: Payer, context: DevkitContext, project: ProjectSettings) -> LocalTables:
    """Deploy a local operator table for each curve, and publish the executors' operator set.

    Raises ConfigError(KEY_UNUSABLE) before any transaction is sent, or ChainError if a transaction fails.
    """
    key = executor_set(context, project)
    executors = [
        (Address.parse(executor.address), executor.weight, context.operator(executor.address))
        for executor in project.executor.operators
    ]
    if project.curve_of(key.number) == "ECDSA":
        signers = [
            TableMember(address, weight, address_of(decrypt_ecdsa_key(operator, key.number)))
            for address, weight, operator in executors
        ]
        return await deploy_ecdsa_set(payer, key, signers)
    members = [
        TableMember(address, weight, decrypt_bls_key(operator, key.number))
        for address, weight, operator in executors
    ]
    return await deploy_bn254_set(payer, key, members)
