"""Measures the gas of repeat updates of a keyed feed with a bound on change, in a tree of 1,000 keys."""

from dataclasses import dataclass, replace
from itertools import count

from hourglass.bls.curve import FIELD_MODULUS, hash_to_g1
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DEFAULT_TABLE_AGE_S
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.gas_meter import FIRST_PHASE, KEYS, ROUND_0, GasMeter
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.extensions.delivery.contracts.trust_policy import (
    PolicyAccounts,
    PolicyRules,
    policy_creation_code,
)
from hourglass.localnet.deployment import DEPLOY_GAS, Deployment, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, Attempt, ChainTime, Tick
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

TREE_KEYS, FURTHER_KEYS = 1_000, 10
PRICE = 9_512_345_000_000
BOUNDS = (3_600, 0, 1_000, 3_600, False)
"""A maximum age of one hour, and at most 10% of change per hour."""


async def measure_keyed_feed(meter: GasMeter, chain: DevelopmentChain, deployed: Deployment) -> None:
    """Add rows for an update of one key, and for each further key in the same update."""
    workflow = await meter.chain.workflow(await meter.register_workflow("keyed"))
    assert workflow is not None
    operator_set = workflow.operator_set(FIRST_PHASE)
    table = (await operator_set_state(meter.chain, operator_set)).table
    assert isinstance(table, OperatorTable)
    home = meter.chain.chain_id, meter.chain.state_machine
    source = StreamSource(*home, workflow.creator, workflow.definition.name, FIRST_PHASE, b"", operator_set)
    feed = _Feed(await _deploy(chain, deployed, workflow), source, table, workflow.definition_hash)
    now = (await meter.chain.head()).timestamp
    await meter.submitter.send(feed.build_update(now, 1 + FURTHER_KEYS))  # allocates the keys' storage
    await meter.measure("update of a keyed feed, first key", feed.build_update(now + 1, 1))
    await meter.measure("", feed.build_update(now + 2, 1 + FURTHER_KEYS))
    whole, first = meter.rows.pop(), meter.rows[-1]
    meter.add_row("for each further key", (whole["gas"] - first["gas"]) // FURTHER_KEYS, whole["new slots"])


@dataclass(frozen=True, slots=True)
class _Feed:
    address: Address
    source: StreamSource
    table: OperatorTable
    definition_hash: bytes

    def build_update(self, time: int, keys: int) -> CallContract:
        """Build an update that all operators have signed, with the average cost of hashing to the curve.

        See `GasMeter.build_submission`.
        """
        tree = KeyedTree.from_mapping(
            {f"T{number}/USD": (PRICE + time, 10**6) for number in range(TREE_KEYS)}
        )
        for tick in count(1):
            signed = StreamValue(ChainTime(time), tick, tree.root, self.definition_hash, StreamFormat.KEYED)
            proof = StreamProof(
                1, 1, self.source.creator, Attempt(1), Tick(tick), ROUND_0, signed, b"", tree=tree
            )
            message = proof.message_hash(self.source)
            digest = certificate_digest(self.table.reference_timestamp, message)
            if (hash_to_g1(digest).x - int.from_bytes(digest, "big")) % FIELD_MODULUS == 1:
                break
        backend = default_backend()
        signatures = {operator: sign(key, digest, backend) for operator, key in KEYS.items()}
        proof = replace(proof, certificate=certify(self.table, message, signatures, backend).encode())
        return build_update_call(self.address, proof.with_keys(tree.keys.ids[:keys]))


async def _deploy(chain: DevelopmentChain, deployed: Deployment, workflow: RegisteredWorkflow) -> Address:
    """Deploy a feed with a policy that is pinned to the workflow."""
    assert deployed.guard is not None
    definition, operator_set = workflow.definition, workflow.operator_set(FIRST_PHASE)
    threshold = definition.phases[FIRST_PHASE].consensus_threshold
    script = await DeploymentScript.for_account(chain, deployed.admin)
    accounts = PolicyAccounts(deployed.guard, deployed.admin.address, ZERO_ADDRESS)
    rules = PolicyRules(workflow.avs, (operator_set,), threshold, 0, 0, 0)
    policy = script.create("TrustPolicy", policy_creation_code(accounts, rules, definition), DEPLOY_GAS)
    source = (
        *(chain.chain_id, str(deployed.state_machine), str(workflow.creator)),
        *(keccak(definition.name.encode()), FIRST_PHASE, keccak(b"")),
        *((str(operator_set.avs), operator_set.number), str(deployed.operator_table), False, threshold, 0),
    )
    arguments = source, (1, DEFAULT_TABLE_AGE_S), str(policy), BOUNDS, 8, 1
    feed = script.create("KeyedFeed", load_contract("KeyedFeed").encode_creation_code(*arguments), DEPLOY_GAS)
    await script.run()
    return feed
