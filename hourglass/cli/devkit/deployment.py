"""Deploys a DevKit project's contracts: the registrar on L1, and the state machine and its extensions on L2."""

import secrets
from importlib import resources
from pathlib import Path
from typing import Any, Literal

from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.planning.direct import DirectSetup, plan_direct
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.digests import key_registration_digest
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S
from hourglass.cli.common.screen import print_note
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
from hourglass.cli.devkit.mailbox import configure_eigenlayer_mailbox, deploy_local_mailbox
from hourglass.cli.devkit.wallet import Wallet, parse_private_key, reject_anvil_accounts
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WORD_BYTES, Address, OperatorSetId

ABI_FOLDER = Path("contracts/abi")
"""The folder from which DevKit reads contract ABIs."""
MACHINE, TABLE, ECDSA_TABLE = "WorkflowStateMachine", "OperatorTable", "EcdsaOperatorTable"
REGISTRAR, REGISTRAR_NAME = "WorkflowAVSRegistrar", "workflowAVSRegistrar"
"""DevKit identifies the registrar as the deployed contract whose name contains "avsregistrar"."""
NO_STALENESS_LIMIT = 0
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
    async with Wallet.open(context.chains.l2, context.deployer_private_key, "deployer_private_key") as wallet:
        aggregator_accounts = {
            f"aggregator.operators[{index}]": address for index, address in enumerate(aggregators)
        }
        accounts = {"deployer_private_key": wallet.address, "app_private_key": app, **aggregator_accounts}
        await reject_anvil_accounts(wallet.chain.rpc, accounts)
        deployed: dict[str, tuple[str, Address]] = {}
        if project.workflow.verifier == "local":
            verifier, ecdsa = await deploy_local_tables(wallet, context, project)
            deployed["operatorTable"] = TABLE, verifier
            deployed["ecdsaOperatorTable"] = ECDSA_TABLE, ecdsa
            mailbox: Address | None = await deploy_local_mailbox(wallet, context, project, verifier, ecdsa)
        else:
            verifier = await _eigenlayer_contract(wallet, context, "l2", "bn254_certificate_verifier")
            ecdsa = await _eigenlayer_contract(wallet, context, "l2", "ecdsa_certificate_verifier")
            mailbox = await configure_eigenlayer_mailbox(wallet, context, project)
        if mailbox is not None:
            deployed[TASK_MAILBOX] = "TaskMailbox", mailbox
        setup = DirectSetup(
            wallet.address,
            Address.parse(context.avs.address),
            EigenLayerAddresses(bn254_verifier=str(verifier), ecdsa_verifier=str(ecdsa)),
            aggregators,
            creators=[app],
            # No transporter renews local operator tables.
            max_table_age_s=0 if project.workflow.verifier == "local" else MAX_TABLE_AGE_S,
        )
        # Use a random salt, so that an earlier deployment, with its old state, is not reused.
        site, changes = await plan_direct(wallet.chain, setup, secrets.token_bytes(WORD_BYTES))
        for change in changes:
            print_note(f"On chain {change.chain_id}: {change.description}")
            await wallet.sender.send(change.call)
    deployed |= {name: (contract, site.addresses[role]) for role, (name, contract) in CONTEXT_ENTRIES.items()}
    return {
        "deployed_l2_contracts": [
            write_deployed_contract_entry(name, *deployment) for name, deployment in deployed.items()
        ]
    }


async def _eigenlayer_contract(
    wallet: Wallet, context: DevkitContext, layer: Literal["l1", "l2"], name: str
) -> Address:
    """Return an EigenLayer contract's address. Raises ConfigError(INVALID_CONFIG) if no code is deployed there."""
    address = context.eigenlayer_address(layer, name)
    if not await wallet.chain.has_code(address):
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
    async with Wallet.open(context.chains.l1, context.deployer_private_key, "deployer_private_key") as wallet:
        await _eigenlayer_contract(wallet, context, "l1", "allocation_manager")
        registrar = await wallet.deploy(REGISTRAR, str(manager), context.avs.address)
    return {"deployed_l1_contracts": [write_deployed_contract_entry(REGISTRAR_NAME, REGISTRAR, registrar)]}


async def deploy_local_tables(
    wallet: Wallet, context: DevkitContext, project: ProjectSettings
) -> tuple[Address, Address]:
    """Deploy a local operator table for each curve, and publish the executors' operator set.

    Raises ConfigError(KEY_UNUSABLE) before any transaction is sent, or ChainError if a transaction fails.
    """
    operator_set = OperatorSetId(Address.parse(context.avs.address), project.executor.operatorSetId)
    executors = [context.operator(executor.address) for executor in project.executor.operators]
    ecdsa = project.curve_of(operator_set.number) == "ECDSA"
    bls_keys = [] if ecdsa else [decrypt_bls_key(executor, operator_set.number) for executor in executors]
    signers = (
        [address_of(decrypt_ecdsa_key(executor, operator_set.number)) for executor in executors]
        if ecdsa
        else []
    )
    owner = str(wallet.address)
    table = await wallet.deploy(TABLE, owner)
    ecdsa_table = await wallet.deploy(ECDSA_TABLE, owner)
    set_key, backend = (str(operator_set.avs), operator_set.number), default_backend()
    weighted = [(Address.parse(executor.address), executor.weight) for executor in project.executor.operators]
    if ecdsa:
        await wallet.call(ECDSA_TABLE, ecdsa_table, "configureOperatorSet", set_key, NO_STALENESS_LIMIT)
        rows = [
            (str(operator), str(key), [weight])
            for (operator, weight), key in zip(weighted, signers, strict=True)
        ]
        await wallet.call(ECDSA_TABLE, ecdsa_table, "publishTable", set_key, rows)
        return table, ecdsa_table
    await wallet.call(TABLE, table, "configureOperatorSet", set_key, NO_STALENESS_LIMIT)
    for (operator, weight), key in zip(weighted, bls_keys, strict=True):
        key_data = key.public_key(backend).key_data
        digest = key_registration_digest(table, wallet.chain.chain_id, operator, operator_set, key_data)
        proof = sign(key, digest, backend).to_bytes()
        await wallet.call(TABLE, table, "registerOperator", set_key, str(operator), key_data, proof, [weight])
    await wallet.call(TABLE, table, "publishTable", set_key)
    return table, ecdsa_table
