"""Describes an execution's event, phases and deliveries in plain lines."""

from collections.abc import Mapping, Sequence
from typing import Any

from hourglass.cli.common.output import MAX_RESULT_CHARS
from hourglass.common.terminal_text import printable
from hourglass.records.result_text import truncate

MAX_NAMED_CONTRACTS = 8
Row = Mapping[str, Any]


def describe_start(rows: Sequence[Row]) -> str:
    """Return the event that started the execution, or "" if none did."""
    row = rows[0] if rows else {}
    verb = "Started" if row.get("event confirmed") else "Claims to be started"
    if row.get("retry of"):
        return f"{verb} by {row['event']}, as a retry of execution {row['retry of']}"
    return f"{verb} by {row['event']} in transaction {row['event transaction']}" if row.get("event") else ""


def describe_contracts(rows: Sequence[Row]) -> str:
    """Return the addresses behind the names of events and calls. The author chooses those names."""
    named = {address: name for row in rows for address, name in row.get("contracts", {}).items()}
    listed = [f"{name} is {address}" for address, name in named.items()]
    more = ", and `-o json` lists more" if len(listed) > MAX_NAMED_CONTRACTS else ""
    return ", ".join(listed[:MAX_NAMED_CONTRACTS]) + more


def describe_result(row: Row) -> str:
    """Return a phase's result on one line. A call is never cut off, because `Names` has already shortened it."""
    text = row["result text"]
    return printable(text if row.get("calls") else truncate(text, MAX_RESULT_CHARS))


def describe_delivery(delivery: Row) -> str:
    """Return the state of a delivery, with its transaction."""
    text = str(delivery["text"])
    transaction = delivery["transaction"]
    return f"{text} in transaction {transaction}" if transaction else text


def tell_story(rows: Sequence[Row]) -> list[str]:
    """Return a line for the event, for each phase and for each delivery."""
    lines = [describe_start(rows)]
    for row in rows:
        name = printable(row["name"])
        status = row["status"].lower().replace("_", " ")
        if row["status"] == "COMPLETED":
            status = f"returned {describe_result(row)}"
        elif row["missed"]:
            status = "failed, and was skipped at its deadline"
        parts = row["condition"], "" if row["condition"].startswith(("skipped", "waits")) else status
        where = f" in transaction {row['transactions'][-1]['transaction']}" if row["transactions"] else ""
        has_ended = row["status"] in ("COMPLETED", "SKIPPED", "FAILED")
        if status == "skipped" and all(parts):
            lines.append(f"{name}: skipped{where}, because {parts[0]}")
        else:
            lines.append(f"{name}: {'; '.join(filter(None, parts))}{where * has_ended}")
        lines += [f"{name}: {describe_delivery(delivery)}" for delivery in row.get("deliveries", ())]
    return list(filter(None, (*lines, describe_contracts(rows))))
