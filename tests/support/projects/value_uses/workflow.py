"""A workflow whose handler evaluates its payload: a value from the chain, and a use of it."""

import copy
import dataclasses
import json
import pickle

import yaml

from hourglass import Context, ContractError, Workflow, contract

TARGET = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
HASH = "0x" + "ab" * 32
LIBRARIES = copy, dataclasses, json, pickle, yaml
target = contract(
    TARGET,
    abi="""
    function checkUpkeep(bytes data) view returns (bool needed, bytes performData);
    function status() view returns (bool frozen, uint256 debt);
    function flags() view returns (bool, uint256);
    function pair() view returns (uint112, uint112);
    function reserves() view returns (uint112 first, uint112 second);
    function root() view returns (bytes32);
    function digest() view returns (bytes32);
    function selector() view returns (bytes4);
    function note() view returns (bytes);
    function owner() view returns (address);
    function pending() view returns (address);
    function broken() view returns (uint256);
    function isDue() returns (bool);
    function pause();
    event Granted(bytes32 indexed role, bool indexed isActive, uint256 amount);
    """,
)
vault = contract(TARGET, abi=["harvest(uint256)(uint256)", "execute(uint256)(bool)"])


def revert():
    raise ContractError("reverted", data=bytes.fromhex("deadbeef"))


STATE = {
    target: {
        "checkUpkeep": (False, b""),
        "status": (False, 7),
        "flags": (False, 7),
        "pair": (3, 4),
        "reserves": (3, 4),
        "root": bytes(32),
        "digest": bytes.fromhex(HASH[2:]),
        "selector": bytes.fromhex("a9059cbb"),
        "note": b"",
        "owner": TARGET,
        "pending": "0x" + "00" * 20,
        "broken": revert,
        "Granted": [(bytes(32), False, 0)],
        "storage": {0: 0, 1: 1},
    }
}

uses = Workflow("uses", operator_set=1, threshold="66.67%")


async def failure(read):
    try:
        await read
    except ContractError as error:
        return error


@uses.immediate(timeout="1m")
async def evaluate(ctx: Context) -> str:
    value, use = json.loads(ctx.payload)
    names = globals() | {"ctx": ctx, "read": ctx.chain.read}
    exec(f"async def run():\n    x = {value}\n    return {use}", names)
    return repr(await names["run"]())
