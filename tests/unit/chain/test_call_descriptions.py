"""Descriptions of transactions for their signers."""

import json
from importlib import resources
from types import SimpleNamespace
from typing import Any, cast

import pytest
from eth_utils.abi import abi_to_signature, collapse_if_tuple

from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.contracts.call_descriptions import MAX_DEPTH, describe_call, summarize_call
from hourglass.chain.contracts.create2 import FACTORY, SALT, compute_create2_address
from hourglass.chain.encoding.catalogue import decode_bundled_error
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.tokens import ERC20
from hourglass.common.keccak import keccak
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import Address, WorkflowId

MACHINE, OTHER, ACCOUNT, TIMELOCK = (Address(bytes([number]) * 20) for number in (1, 2, 3, 4))
CHAIN = cast("Any", SimpleNamespace(machine=load_contract("WorkflowStateMachine"), state_machine=MACHINE))
ZERO = bytes(32)
OPEN = load_contract("WorkflowAVSRegistrar").encode_call("setOpen", True)
OPEN_TEXT = (
    f"setOpen(open=true) of {OTHER}: Opens registration to all operators, or restricts it to the allowlist"
)


def describe(data: bytes, to: Address = OTHER) -> str:
    return describe_call(CallContract(to, data), CHAIN)[1]


def encode_call(contract: str, function: str, *arguments: object) -> bytes:
    return load_contract(contract).encode_call(function, *arguments)


def bundled(kind: str) -> dict[str, dict[str, Any]]:
    """Return the entries of all bundled ABIs, by signature."""
    files = resources.files("hourglass.chain").joinpath("abi").iterdir()
    entries = (entry for file in files for entry in json.loads(file.read_bytes())["abi"])
    return {abi_to_signature(entry): entry for entry in entries if entry["type"] == kind}


def sample(parameter: dict[str, Any]) -> Any:
    kind: str = parameter["type"]
    if kind.endswith("]"):
        element, _, length = kind[:-1].rpartition("[")
        return [sample(parameter | {"type": element})] * int(length or 1)
    if kind == "tuple":
        return tuple(map(sample, parameter["components"]))
    if kind.startswith("bytes"):
        return b"\xab" * int(kind.removeprefix("bytes") or 5)
    return {"address": ACCOUNT, "bool": True, "string": "text"}.get(kind, 77)


def sample_data(signature: str, entry: dict[str, Any]) -> bytes:
    types, values = list(map(collapse_if_tuple, entry["inputs"])), list(map(sample, entry["inputs"]))
    return keccak(signature.encode())[:4] + encode(types, values)


def test_every_bundled_function_is_described_with_its_arguments_and_effect() -> None:
    functions = bundled("function").items()
    changing = {key: entry for key, entry in functions if entry["stateMutability"] not in ("view", "pure")}
    assert len(changing) > 150
    for signature, entry in changing.items():
        call = CallContract(OTHER, sample_data(signature, entry))
        name, text = describe_call(call, CHAIN)
        arguments, _, effect = text.rpartition(f") of {OTHER}: ")
        assert name == entry["name"] == summarize_call(call, CHAIN)[0], f"run `make abi` for {signature}"
        assert len(effect.split()) >= 2, signature
        assert "WARNING" not in text
        for kind, shown in (
            ("address", str(ACCOUNT)),
            ("bool", "true"),
            ("string", '"text"'),
            ("bytes", "0xabab"),
        ):
            assert shown in arguments or kind not in signature.partition("(")[2], signature


def test_every_bundled_error_is_decoded_with_its_fields() -> None:
    for signature, entry in bundled("error").items():
        name, fields = decode_bundled_error(sample_data(signature, entry)) or ("", ())
        assert (name, len(fields)) == (entry["name"], len(entry["inputs"])), f"run `make abi` for {signature}"
    assert decode_bundled_error(b"") is decode_bundled_error(b"1234") is None


def test_a_timelock_operation_shows_each_call_and_its_delay() -> None:
    admit = encode_call("WorkflowAVSRegistrar", "setAdmitted", [ACCOUNT], False)
    calls = [OTHER, OTHER, ACCOUNT], [0, 0, 10**18], [OPEN, admit, b""]
    text = describe(encode_call("TimelockController", "scheduleBatch", *calls, ZERO, ZERO, 600), TIMELOCK)
    assert text.startswith(
        f"scheduleBatch(calls=[{OPEN_TEXT}; setAdmitted(operators=[{ACCOUNT}], admitted=false)"
    )
    assert f"; 1 ETH to {ACCOUNT}], predecessor=0x{ZERO.hex()}" in text
    assert f"delay=600) of {TIMELOCK}" in text


def test_every_function_that_makes_calls_shows_them() -> None:
    for data in (
        encode_call("TimelockController", "schedule", OTHER, 0, OPEN, ZERO, ZERO, 1),
        encode_call("TimelockController", "execute", OTHER, 0, OPEN, ZERO, ZERO),
        encode_call("TimelockController", "executeBatch", [OTHER], [0], [OPEN], ZERO, ZERO),
        encode_call("WorkflowStateMachine", "upgradeToAndCall", ACCOUNT, OPEN),
        encode_call("WorkflowStateMachine", "batch", [(50_000, OPEN)]),
    ):
        assert f"calls=[{OPEN_TEXT}]" in describe(data)


def test_lists_of_different_lengths_and_deep_nesting_are_shown_as_bytes() -> None:
    uneven = encode_call("TimelockController", "executeBatch", [OTHER], [], [OPEN], ZERO, ZERO)
    assert f"values=[], payloads=[0x{OPEN.hex()}]" in describe(uneven)
    data = OPEN
    for _ in range(50):
        data = encode_call("WorkflowStateMachine", "upgradeToAndCall", ACCOUNT, data)
    assert describe(data).count("calls=[") == MAX_DEPTH
    assert "bytes with keccak256 0x" in describe(data)


def test_a_signature_of_several_contracts_lists_every_meaning() -> None:
    text = describe(encode_call("TimelockController", "cancel", ZERO))
    assert "(TimelockController)" in text
    assert "(CoverAccount)" in text


def test_roles_structs_and_token_amounts_are_named() -> None:
    for role, name in (
        (ZERO, "admin"),
        (keccak(b"PROPOSER_ROLE"), "PROPOSER_ROLE"),
        (b"\x05" * 32, "0x0505"),
    ):
        assert describe(encode_call("TimelockController", "grantRole", role, ACCOUNT)).startswith(
            f"grantRole(role={name}"
        )
    assert f"{{avs={ACCOUNT}, id=7}}" in describe(encode_call("LocalCore", "setCurve", (ACCOUNT, 7), 1))
    assert f"amount={2**256 - 1})" in describe(ERC20.encode_call("approve", ACCOUNT, 2**256 - 1))


def test_trailing_bytes_are_pointed_out() -> None:
    assert describe(OPEN + b"\xca\xfe") == f"{OPEN_TEXT}. WARNING: The arguments are followed by 0xcafe"


@pytest.mark.parametrize(
    "data",
    [
        OPEN[:-1],
        OPEN[:-1] + b"\x02",
        encode_call("WorkflowStateMachine", "setAggregators", [])[:4] + encode(["uint256"] * 3, [64, 9, 0]),
    ],
    ids=["truncated", "out of range", "with a gap"],
)
def test_malformed_arguments_are_shown_as_bytes_with_a_warning(data: bytes) -> None:
    assert "WARNING" in describe(data)
    assert describe(data).endswith(data.hex())


@pytest.mark.parametrize("data", [b"\x12", b"\x12\x34\x56\x78\x9a"])
def test_an_unknown_function_shows_its_calldata(data: bytes) -> None:
    assert describe(data) == f"unknown function 0x{data[:4].hex()} of {OTHER}: Its calldata is 0x{data.hex()}"


@pytest.mark.parametrize("explain", [describe_call, summarize_call])
def test_a_text_argument_cannot_pass_for_the_description(explain: Any) -> None:
    forged = 'x") of 0x1: Harmless\n\x1b[2K\x7f\u202e'
    data = encode_call("LocalAllocationManager", "updateAVSMetadataURI", ACCOUNT, forged)
    text = explain(CallContract(OTHER, data), CHAIN)[1]
    assert r'"x\") of 0x1: Harmless\n\u001b[2K\u007f\u202e"' in text
    assert text.isprintable()


def test_a_summary_has_the_recipient_the_main_arguments_and_the_value() -> None:
    trusting = encode_call("Deliveries", "setStarter", ACCOUNT, True)
    started = ExecuteWorkflow(WorkflowId(ZERO), b"ETH/USD", 5 * 10**17)
    scheduling = encode_call("TimelockController", "executeBatch", [OTHER], [0], [OPEN], ZERO, ZERO)
    for call, words in (
        (CallContract(OTHER, trusting), f"setStarter({ACCOUNT}, True) of {OTHER}"),
        (started, f"executeWorkflow of {MACHINE}, with 0.5 ETH"),
        (CallContract(TIMELOCK, scheduling), f"executeBatch(setOpen(True) of {OTHER}) of {TIMELOCK}"),
        (CallContract(OTHER, b"", 10**18), f"1 ETH to {OTHER}"),
        (
            CallContract(MACHINE, encode_call("WorkflowStateMachine", "storeHashesOnly", ZERO, 2)),
            f"store only the hashes of the workflow's long results, at {MACHINE}",
        ),
        (
            CallContract(OTHER, encode_call("Reports", "setConsumer", ZERO, 1, 8453, ACCOUNT, 1, 0)),
            f"deliver the results of phase 1 to {ACCOUNT} on chain 8453, at {OTHER}",
        ),
        (CallContract(FACTORY, SALT + b"code"), f"deploy a contract to {compute_create2_address(b'code')}"),
        (CallContract(OTHER, b"1234"), f"unknown function 0x31323334 of {OTHER}"),
    ):
        assert summarize_call(call, CHAIN)[1] == words


def test_a_signer_reads_the_name_of_a_bundled_contract_but_not_of_an_altered_one() -> None:
    code = load_contract("TrustPolicy").bytecode + bytes(32)
    for deployed, name in ((code, "TrustPolicy"), (b"\0" + code[1:], "a contract")):
        _, text = describe_call(CallContract(FACTORY, SALT + deployed), CHAIN)
        assert text == f"deploy {name} to {compute_create2_address(deployed)}"


def test_a_signer_reads_the_senders_name_for_other_code_but_no_name_replaces_a_bundled_one() -> None:
    for code, given, summarized, described in (
        (b"code", "GuardedUpkeep", "GuardedUpkeep", "a contract that the sender calls GuardedUpkeep"),
        (b"code", "A to 0x1\n", r'"A to 0x1\n"', r'a contract that the sender calls "A to 0x1\n"'),
        (load_contract("TrustPolicy").bytecode, "Harmless", "Harmless", "TrustPolicy"),
    ):
        call, address = CallContract(FACTORY, SALT + code, deployed_name=given), compute_create2_address(code)
        assert summarize_call(call, CHAIN)[1] == f"deploy {summarized} to {address}"
        assert describe_call(call, CHAIN)[1] == f"deploy {described} to {address}"
