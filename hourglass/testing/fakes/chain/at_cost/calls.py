"""Decodes the transactions and views of the fake vault, and passes them to its rules. No I/O."""

from collections.abc import Callable
from dataclasses import astuple, replace
from typing import Any

from hourglass.chain.calls import CallContract, CheckPhaseTimeout
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.pools import AbsenceReport, PoolTable
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.fees.terms import MARGIN_GAS, MAX_BUDGETS_PER_DAY, Terms
from hourglass.testing.fakes.chain.at_cost.balances import Balances
from hourglass.testing.fakes.chain.at_cost.executions import Executions
from hourglass.testing.fakes.chain.at_cost.payouts import Page, Payouts, id_of
from hourglass.testing.fakes.chain.at_cost.recounts import Recounts
from hourglass.testing.fakes.chain.at_cost.state import (
    AT_COST_VAULT,
    CONTRACT,
    Allowance,
    Payout,
    Pool,
    Report,
)
from hourglass.testing.fakes.chain.fee_rules import require_admin
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.fakes.chain.tick_rules import MAX_WINDOW_S, MIN_WINDOW_S, SignedTick
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId, PhaseIndex

MAX_PROTOCOL_BPS = 5_000


def perform_vault_call(
    progress: CallState, call: CallContract, perform: Callable[[Address, CheckPhaseTimeout], None]
) -> None:
    """Perform a call of the vault. `perform` calls the state machine. Raises RevertedError where the vault reverts."""
    if not call.data:
        raise revert_error("UnexpectedValue", call.value_wei)
    match _decode(call.data):
        case "setTerms", (terms,):
            _set_terms(Balances(progress), Terms(*terms))
        case "timeOut", (execution, index):
            Recounts(progress).time_out(execution, index, perform)
        case "recount", (stream, ticks):
            Recounts(progress).recount(StreamId(*stream), [SignedTick(*tick) for tick in ticks])
        case "refund", (execution,):
            Recounts(progress).refund(execution)
        case "seal", (table,):
            Payouts(progress).seal(PoolTable(*table))
        case "payOut", (table, page):
            Payouts(progress).pay_out(PoolTable(*table), Page(*page))
        case "correct", (report, missed_bps):
            Payouts(progress).correct(AbsenceReport.decode(report), missed_bps)
        case "forfeit", (report,):
            Payouts(progress).forfeit(AbsenceReport.decode(report))
        case function, arguments:
            _perform_payer_call(Balances(progress), function, arguments, call.value_wei)


def read_vault(progress: CallState, data: bytes) -> bytes:
    """Return the result of one of the vault's views. Raises RevertedError where it reverts."""
    function, arguments = _decode(data)
    return load_contract(CONTRACT).encode_result(function, *_read(Executions(progress), function, arguments))


def _decode(data: bytes) -> tuple[str, tuple[Any, ...]]:
    try:
        return load_contract(CONTRACT).decode_call(data)
    except ValueError as error:
        raise revert_error("unknown") from error


def _perform_payer_call(books: Balances, function: str, arguments: tuple[Any, ...], value_wei: int) -> None:
    sender = books.call.sender
    vault = books.vault
    match function, arguments:
        case "deposit", ():
            books.credit(sender, value_wei)
        case "depositTo", (account,):
            if account in (ZERO_ADDRESS, AT_COST_VAULT):
                raise revert_error("InvalidRecipient", account)
            books.credit(account, value_wei)
        case "setBudget", (per_day,):
            books.put("accounts", sender, replace(vault.account(sender), budget=per_day))
            books.log("BudgetSet", account=sender, perDay=per_day)
            books.credit(sender, value_wei)
        case "sponsor", (spenders,):
            for spender in spenders:
                allowance = replace(vault.allowance(sender, spender), is_sponsored=True)
                books.put("allowances", (sender, spender), allowance)
                books.log("Sponsored", account=sender, spender=spender)
        case "allow", (spender, per_day):
            before = vault.allowance(sender, spender)
            allowance = Allowance(per_day, 0 if before.is_sponsored else before.spent, before.day)
            books.put("allowances", (sender, spender), allowance)
            books.log("SpenderAllowed", account=sender, spender=spender, perDay=per_day)
        case "withdraw", (token,):
            if token != ZERO_ADDRESS or not books.collect(sender):
                raise revert_error("NothingToWithdraw", token, sender)
        case _:
            raise ValueError(f"the in-memory fake of the fee vault does not implement {function}")


def _set_terms(books: Balances, terms: Terms) -> None:
    require_admin(books.call, "FEE_MANAGER_ROLE")
    if terms.pricer != ZERO_ADDRESS:
        raise ValueError(
            f"the in-memory fee vault cannot call the pricer {terms.pricer}; set a phase fee instead"
        )
    if terms.protocol_bps > MAX_PROTOCOL_BPS:
        raise revert_error("ProtocolBpsOutOfRange", MAX_PROTOCOL_BPS, terms.protocol_bps)
    if terms.protocol_recipient == ZERO_ADDRESS:
        raise revert_error("ZeroAddress")
    if not (MIN_WINDOW_S <= terms.window_s <= MAX_WINDOW_S and terms.gas_deposit and terms.max_gas_price_wei):
        raise revert_error("TermsOutOfRange")
    books.log("TermsSet", termsId=len(books.vault.terms), terms=terms.as_struct())
    books.change(terms=(*books.vault.terms, terms))
    books.release_rebate_if_replaced()


def _read(books: Executions, function: str, arguments: tuple[Any, ...]) -> tuple[Any, ...]:
    vault = books.vault
    workflows = books.call.state.workflows
    terms = vault.terms[-1]
    match function, arguments:
        case "MARGIN_GAS", ():
            return (MARGIN_GAS,)
        case "MAX_BUDGETS_PER_DAY", ():
            return (MAX_BUDGETS_PER_DAY,)
        case "machine", ():
            return (books.call.home.state_machine,)
        case "terms", ():
            return (terms.as_struct(),)
        case "termsAt", (number,):
            return ((vault.terms[number] if number < len(vault.terms) else Terms()).as_struct(),)
        case "schedule", ():
            prices = ZERO_ADDRESS, terms.workflow_fee, terms.pricer, terms.phase_fee
            return ((*prices, terms.protocol_recipient, terms.protocol_bps, terms.max_gas_price_wei, 0, 0),)
        case "quote", (workflow, _, _, phases):
            if workflow not in workflows:
                return ZERO_ADDRESS, (terms.phase_fee + terms.gas_deposit) * phases
            return ZERO_ADDRESS, terms.quote(workflows[workflow].definition)
        case "checkStart", (payer, workflow, initiator, _, _, base_fee):
            definition = workflows[workflow].definition
            return (
                books.check_start(payer, initiator, definition, base_fee).gas + terms.most_fees(definition),
            )
        case "chargeOf", (stream,):
            return (astuple(Recounts(books.call).charge_of(StreamId(*stream))),)
        case "coverOf" | "escrowOf" | "refundDueAt", (execution,):
            return _read_escrow(books, function, execution)
        case _:
            return _read_funds(books, function, arguments)


def _read_funds(books: Balances, function: str, arguments: tuple[Any, ...]) -> tuple[Any, ...]:
    vault = books.vault
    match function, arguments:
        case "creditOf", (token, address):
            return (vault.account(address).balance if token == ZERO_ADDRESS else 0,)
        case "accountOf", (address,):
            account = vault.account(address)
            return account.balance, account.budget, account.spent_on(books.today), account.running
        case "sponsors", (address, spender):
            return (vault.allowance(address, spender).is_sponsored,)
        case "allowanceOf", (address, spender):
            allowance = vault.allowance(address, spender)
            per_day = vault.account(address).budget if allowance.is_sponsored else allowance.per_day
            return per_day, vault.available(address, spender, books.today)
        case "gasPaidBack", ():
            return (0,)
        case "earningsOf", (table,):
            return vault.pools.get(PoolTable(*table), Pool()), *vault.payouts.get(PoolTable(*table), Payout())
        case "absencesOf", (fields,):
            report = AbsenceReport.decode(fields)
            stored = vault.reports.get(id_of(report), Report(report.absences, is_open=False))
            return stored.is_open, [absence.missed_bps for absence in stored.absences]
        case "sharedFunds", ():
            return vault.for_aggregators, vault.rebate
        case _:
            raise ValueError(f"the in-memory fake of the fee vault does not implement {function}")


def _read_escrow(books: Balances, function: str, execution_id: ExecutionId) -> tuple[Any, ...]:
    escrow = books.vault.escrows.get(execution_id)
    if function == "refundDueAt":
        return (0 if escrow is None else escrow.refund_due_at,)
    if escrow is None:
        return (0, 0) if function == "coverOf" else ((ZERO_ADDRESS, ZERO_ADDRESS, 0, 0, 0, 0),)
    terms = books.terms_of(execution_id)
    account = books.vault.account(escrow.payer)
    if function == "coverOf":
        more = min(account.debitable(books.today), max(account.limit_to_finish(books.today) - escrow.gas, 0))
        return escrow.gas + (more if escrow.is_from_balance else 0), terms.max_gas_price_wei
    execution, workflow = books.call.execution_and_workflow(execution_id, PhaseIndex(0))
    phases = map(PhaseIndex, range(len(workflow.definition.phases)))
    remaining = sum(not execution.is_resolved(index) for index in phases)
    remaining *= execution.status is ExecutionStatus.RUNNING
    amounts = max(terms.phase_fee, 1), escrow.fees + escrow.gas
    return ((escrow.payer, ZERO_ADDRESS, escrow.terms_id, remaining, *amounts),)
