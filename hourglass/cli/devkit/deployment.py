"""Deploys a DevKit project's contracts, and writes `.hourglass/network.yaml`, through which other commands find them.

The registrar is on L1, and the state machine and its extensions are on L2. A chain with EigenLayer already has a
TaskMailbox. A devnet that is not forked from such a chain gets a local copy.
"""

import secrets
from contextlib import suppress
from importlib import resources
from pathlib import Path
from typing import Any

import yaml

from hourglass.avs.direct.anvil_accounts import reject_anvil_accounts
from hourglass.avs.direct.contracts import REGISTRAR, deploy_core, deploy_registrar
from hourglass.avs.direct.local_tables import (
    ECDSA_TABLE,
    TABLE,
    LocalTables,
    TableMember,
    deploy_tables,
    publish_bn254_set,
    publish_ecdsa_set,
)
from hourglass.avs.direct.mailbox import TaskTerms, configure_tasks, deploy_local_mailbox, read_hook_and_sla
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.planning.direct import DirectSetup
from hourglass.bls.signatures import SecretKey
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S
from hourglass.cli.common.network import DEFAULT_NETWORK_FILE
from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.accounts import (
    decrypt_bls_key,
    decrypt_ecdsa_key,
    open_context_payer,
    parse_private_key,
)
from hourglass.cli.devkit.context import (
    DELIVERIES,
    GUARD,
    RELEASES,
    SCHEDULES,
    STATE_MACHINE,
    TASK_HOOK,
    TASK_MAILBOX,
    DevkitContext,
    Layer,
    ProjectSettings,
)
from hourglass.cli.devkit.foundry_scripts import FoundryScripts
from hourglass.cli.devkit.operator_sets import executors_by_set
from hourglass.common.file_presence import is_present
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.operations.payer import Payer
from hourglass.project.trusted_files import trust
from hourglass.secrets.files import write_secret
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BasisPoints, CurveType, OperatorSetId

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
RUN_FOLDER = Path(".hourglass/run")
"""The folder for running nodes' settings, keys, journals and logs. Never included in a release."""
DEVNET_POLL_S = 0.2
EXTENSION_CONTRACTS = (DELIVERIES, SCHEDULES, GUARD)
"""The contracts that have the same name in the `chain` settings and in DevKit's context."""
EIGENLAYER_CONTRACTS = ("key_registrar", "cross_chain_registry")
"""The names of the EigenLayer contracts from which nodes read operator tables.

Each name is used both in a node's settings and in DevKit's context.
"""


async def deploy_l2(context: DevkitContext, project: ProjectSettings) -> dict[str, Any]:
    """Deploy the L2 contracts, run the project's scripts, and return the output of the `deployL2Contracts` script.

    The deployer becomes the admin, and the application's account is authorized to register workflows. Raises
    ConfigError for invalid settings, or ChainError if a transaction fails.
    """
    scripts = FoundryScripts.compile(project, "l2")
    salt_file = RUN_FOLDER / f"{context.name}.salt"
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
            verifier = tables.bn254
            ecdsa = tables.ecdsa
            deployed["operatorTable"] = TABLE, verifier
            deployed["ecdsaOperatorTable"] = ECDSA_TABLE, ecdsa
            mailbox: Address | None = await deploy_local_mailbox(
                payer, tables, executor_set(context, project), task_terms(project)
            )
        else:
            verifier = await _eigenlayer_contract(payer, context, "l2", "bn254_certificate_verifier")
            ecdsa = await _eigenlayer_contract(payer, context, "l2", "ecdsa_certificate_verifier")
            mailbox = await configure_eigenlayer_mailbox(payer, context, project)
        hook = ZERO_ADDRESS
        if mailbox is not None:
            hook, _ = await read_hook_and_sla(payer, mailbox, executor_set(context, project))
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
        site = await deploy_core(payer, setup, _salt(salt_file, context))
    deployed |= {name: (contract, site.addresses[role]) for role, (name, contract) in CONTEXT_ENTRIES.items()}
    entries = [write_deployed_contract_entry(name, *deployment) for name, deployment in deployed.items()]
    inputs = {
        "deploy_hourglass_core": {TASK_MAILBOX: mailbox or ZERO_ADDRESS},
        "deploy_avs_l2": {TASK_HOOK: hook},
    }
    entries = scripts.broadcast(context, entries, inputs)
    salt_file.unlink()
    return {"deployed_l2_contracts": entries}


def _salt(file: Path, context: DevkitContext) -> bytes:
    """Return a random salt, which the file keeps until the deployment has succeeded.

    DevKit records no address after a failure, so only the same salt lets a retry find what was paid for. Every other
    deployment must get new contracts, because it would reconfigure those that it finds.
    """
    if not is_present(file):
        write_secret(file, secrets.token_hex())
    return keccak(file.read_bytes() + (context.deployed_address(STATE_MACHINE) or b""))


async def _eigenlayer_contract(payer: Payer, context: DevkitContext, layer: Layer, name: str) -> Address:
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
    """Deploy the registrar on L1, run the project's script, and return the output of the `deployL1Contracts` script.

    A local verifier needs no registrar. Raises ConfigError for invalid settings or a failed script, or ChainError if a
    transaction fails.
    """
    scripts = FoundryScripts.compile(project, "l1")
    registrar = ZERO_ADDRESS
    entries = []
    if project.workflow.verifier == "local":
        print_note("The verifier is local: L1 needs no registrar.")
    else:
        async with open_context_payer(
            context.chains.l1, context.deployer_private_key, "deployer_private_key"
        ) as payer:
            manager = await _eigenlayer_contract(payer, context, "l1", "allocation_manager")
            registrar = await deploy_registrar(payer, manager, Address.parse(context.avs.address))
        entries.append(write_deployed_contract_entry(REGISTRAR_NAME, REGISTRAR, registrar))
    inputs = {"deploy_avs_l1": {"taskAVSRegistrar": registrar}}
    return {"deployed_l1_contracts": scripts.broadcast(context, entries, inputs)}


async def _deploy_local_tables(payer: Payer, context: DevkitContext, project: ProjectSettings) -> LocalTables:
    """Deploy a local operator table for each curve, and publish the executors' operator sets.

    Raises ConfigError(KEY_UNUSABLE) before any transaction is sent, or ChainError if a transaction fails.
    """
    bn254_sets: dict[OperatorSetId, list[TableMember[SecretKey]]] = {}
    ecdsa_sets: dict[OperatorSetId, list[TableMember[Address]]] = {}
    for number, executors in executors_by_set(context, project).items():
        key = OperatorSetId(Address.parse(context.avs.address), number)
        for executor in executors:
            address = Address.parse(executor.address)
            operator = context.operator(executor.address)
            if project.curve_of(number) == "ECDSA":
                signer = address_of(decrypt_ecdsa_key(operator, number))
                ecdsa_sets.setdefault(key, []).append(TableMember(address, executor.weight, signer))
            else:
                secret = decrypt_bls_key(operator, number)
                bn254_sets.setdefault(key, []).append(TableMember(address, executor.weight, secret))
    tables = await deploy_tables(payer)
    for key, members in bn254_sets.items():
        await publish_bn254_set(payer, tables, key, members)
    for key, signers in ecdsa_sets.items():
        await publish_ecdsa_set(payer, tables, key, signers)
    return tables


async def configure_eigenlayer_mailbox(
    payer: Payer, context: DevkitContext, project: ProjectSettings
) -> Address | None:
    """Configure the AVS in EigenLayer's TaskMailbox, and return the mailbox's address. Raises ConfigError or
    ChainError.

    Returns None if the mailbox is unavailable. The task configuration comes from the project's settings. If the AVS
    already has a configuration in the mailbox, that configuration and its hook are kept.
    """
    if context.eigenlayer.l2.get("task_mailbox") is None:
        return None
    mailbox = context.eigenlayer_address("l2", "task_mailbox")
    if not await payer.chain.has_code(mailbox):
        print_note(
            f"There is no contract at eigenlayer.l2.task_mailbox, {mailbox}: TaskMailbox tasks are not "
            "available."
        )
        return None
    hook, _ = await read_hook_and_sla(payer, mailbox, executor_set(context, project))
    if hook != ZERO_ADDRESS:
        print_note(
            f"The AVS already has a task configuration at {mailbox}, with the hook {hook}. It is left unchanged."
        )
        return mailbox
    if context.avs.avs_private_key is None:
        print_note(
            "The context has no avs_private_key, so the task configuration cannot be set: TaskMailbox tasks are "
            "not available."
        )
        return None
    async with open_context_payer(
        context.chains.l2, context.avs.avs_private_key, "avs.avs_private_key"
    ) as avs:
        await configure_tasks(avs, mailbox, executor_set(context, project), task_terms(project))
    return mailbox


def executor_set(context: DevkitContext, project: ProjectSettings) -> OperatorSetId:
    """Return the operator set that runs the project's tasks."""
    return OperatorSetId(Address.parse(context.avs.address), project.executor.operatorSetId)


def task_terms(project: ProjectSettings) -> TaskTerms:
    """Return the task configuration in the project's settings."""
    settings = project.mailbox
    curve = project.curve_of(project.executor.operatorSetId)
    return TaskTerms(settings.taskSla, BasisPoints(settings.thresholdBps), CurveType[curve])


def write_network(context: DevkitContext, project: ProjectSettings) -> Path:
    """Write the network file and the application's key file, and return the network file's path.

    Raises ConfigError if the context is incomplete.
    """
    secret = parse_private_key(context.app_private_key, "app_private_key")
    key_file = write_secret(RUN_FOLDER / "app.key", secret.hex())
    settings = {
        "chain": chain_settings(context, project),
        "key": {"file": str(key_file.resolve())},
        "aggregators": [f"http://127.0.0.1:{project.workflow.api_port}"],
        "names": {
            str(Address.parse(operator.address)): f"executor-{number}"
            for number, operator in enumerate(project.executor.operators, start=1)
        },
    }
    if project.workflow.bus_url is not None:
        settings["bus"] = {"url": project.workflow.bus_url}
    DEFAULT_NETWORK_FILE.parent.mkdir(parents=True, exist_ok=True)
    DEFAULT_NETWORK_FILE.write_text(yaml.safe_dump(settings, sort_keys=False), "utf-8")
    with suppress(ConfigError, OSError):  # without a home folder, only tab completion of executions is lost
        trust(DEFAULT_NETWORK_FILE)
    return DEFAULT_NETWORK_FILE


def chain_settings(context: DevkitContext, project: ProjectSettings) -> dict[str, Any]:
    """Build a node's `chain` settings. Raises ConfigError(INVALID_CONFIG) if the contracts are not deployed."""
    chain = context.chain(context.workflow_layer)
    settings: dict[str, Any] = {
        "rpc_url": chain.rpc_url,
        "chain_id": chain.chain_id,
        "state_machine": str(context.state_machine),
        "poll_interval_s": DEVNET_POLL_S,
    }
    if context.task_mailbox is not None:
        settings["task_mailbox"] = str(context.task_mailbox)
    for contract in EXTENSION_CONTRACTS:
        if (address := context.deployed_address(contract)) is not None:
            settings[contract] = str(address)
    if project.workflow.verifier == "eigenlayer":
        core = {name: str(context.eigenlayer_address("l1", name)) for name in EIGENLAYER_CONTRACTS}
        settings["eigenlayer"] = {"rpc_url": context.chains.l1.rpc_url, **core}
    return settings
