"""The first example of docs/developers/conditions.md: an event, an observation, and a payout or a rejection."""

import asyncio

import httpx

from hourglass.testing.fakes.chain.consumers import ForwarderTerms
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.starting_event import decode_event_payload
from hourglass.workflow.streams.actions import decode_calls
from life.chain import now
from life.launch import CLAIMS, MINUTE, load_template
from life.responders import Payer
from life.services import SOURCE_S

WET_MM, DRY_MM = 80, 20


class Claims(Payer):
    """Two of three claims are for a wet day. Each is owed one call, and the target would accept it twice."""

    within_s, retries = 3 * MINUTE, 0

    def __init__(self, world):
        super().__init__(world)
        self.unknown = set()
        """The claims for which the weather API has no station."""
        self._rain_mm, self._audits = {}, set()

    def load_project(self):
        return load_template(CLAIMS)

    def deploy(self):
        _, subscription, _ = self.project.contracts["Forwarder"]
        self.terms = ForwarderTerms(False, subscription[-1])
        super().deploy()

    def demand(self, random, amount=None):
        self.expect_call(self.open_claim(WET_MM if amount else random.choice((WET_MM, WET_MM, DRY_MM))))

    def most_starts(self, seconds):
        return self.events + self.retries

    def feign_demand(self):
        self.open_claim(WET_MM, is_orphaned=True)

    def open_claim(self, rain_mm, is_orphaned=False):
        """Emit a claim's event, and return its ID."""
        self.events += 1
        self._rain_mm[self.events] = rain_mm
        self.chain.emit(self.code.cover, self.code.cover.ClaimOpened, self.events, is_orphaned=is_orphaned)
        self.world.wake_at(self.chain.next_slot)
        return self.events

    def expect_call(self, claim):
        self.add_work(self._name_work(claim), self.chain.next_slot, now())

    def _name_work(self, claim):
        return f"{'paying' if self._rain_mm[claim] == WET_MM else 'rejecting'} claim {claim}"

    def describe(self, result):
        (call,), cover = decode_calls(result), self.code.cover
        claim = int.from_bytes(call.data[4:36])
        expected = cover.pay(claim, WET_MM) if self._rain_mm.get(claim) == WET_MM else cover.reject(claim)
        return self._name_work(claim) if call == expected else "another call"

    def contracts_at(self, block):
        paid = {self.describe(result) for result in self.results_at(block)}
        return {self.code.cover: {"isPaid": lambda claim: f"paying claim {claim}" in paid}}

    async def serve_http(self, request):
        await asyncio.sleep(SOURCE_S)
        claim = int(request.url.params["claim"])
        if claim in self.unknown:
            return httpx.Response(404)
        return httpx.Response(200, json={"mm": self._rain_mm[claim]})

    def on_block(self, block):
        super().on_block(block)
        audit = self.code.audit
        for event in (logged.event for logged in block.events if isinstance(logged.event, PhaseCompleted)):
            execution = block.state.executions[event.execution_id]
            definition = block.state.workflows[execution.workflow_id].definition
            if definition.phases[event.phase_index].name == audit.name:
                claim = int.from_bytes(decode_event_payload(execution.payload).data)
                self._audits.add(self._name_work(claim))
                if not audit.result_type.decode(event.result):
                    self.unwanted.append((self.chain.time_of(block), f"an audit of unpaid claim {claim}"))

    def judge(self, verdict, end):
        """An audit has no effect, so an obstacle may cost it. Every other payout must be audited."""
        obstacles = [period for period in self.world.periods if period.cause.is_obstacle]
        for work in self.works:
            audited_by = work.done_at + self.within_s
            is_disturbed = any(each.start <= audited_by and work.due_at <= each.end for each in obstacles)
            is_owed = work.what.startswith("paying") and audited_by < end and not is_disturbed
            if is_owed and work.what not in self._audits:
                verdict.add_fault("missed", work.done_at, f"the audit after {work.what}")
        verdict.counts["audits"] = len(self._audits)
