"""`TakeoverRule` against a model of two destination chains, which tries every path to a false table or result."""

from dataclasses import dataclass, field
from fractions import Fraction
from random import Random

from hourglass.certificate.takeover_rule import TableWeights, Takeover, TakeoverRule
from hourglass.workflow.identifiers import Address

OPERATORS = [Address(bytes([number]) * 20) for number in range(1, 8)]
THRESHOLDS = 6_666, 6_667, 9_000
MIN_STAKE = 3
FALSE = -1
STAKE_CHAIN_MIN_STAKE = 0


@dataclass
class Chain:
    threshold: int
    latest: int = 0
    evidence: list[tuple[int, frozenset[Address]]] = field(default_factory=list)
    """The false handovers that the chain's state shows. A reset erases them."""


@dataclass
class World:
    """A table's timestamp is its index. An operator that has left never returns."""

    random: Random
    chains: list[Chain]
    members: set[Address] = field(default_factory=lambda: set(OPERATORS[:3]))
    candidates: list[Address] = field(default_factory=lambda: OPERATORS[3:])
    tables: list[dict[Address, int]] = field(default_factory=lambda: [dict.fromkeys(OPERATORS[:3], 1)])
    published: list[tuple[int, frozenset[Address]]] = field(default_factory=list)

    @property
    def rule(self) -> TakeoverRule:
        forgers = frozenset().union(*(signers for chain in self.chains for _, signers in chain.evidence))
        tables = [TableWeights(*table) for table in enumerate(self.tables)]
        return TakeoverRule(tables, frozenset(self.members), forgers)

    def accepts(self, chain: Chain, timestamp: int, signers: frozenset[Address]) -> bool:
        table = self.tables[timestamp]
        share = Fraction(sum(table.get(signer, 0) for signer in signers), sum(table.values()))
        return share >= Fraction(chain.threshold, 10_000)

    def list_successors(self, timestamp: int) -> list[int]:
        later = range(timestamp + 1, len(self.tables))
        return [successor for successor in later if sum(self.tables[successor].values()) >= MIN_STAKE]

    def can_reach_false_table(self, chain: Chain, timestamp: int) -> bool:
        """Try each published certificate, a new one by all who have ever forged, and each true handover."""
        forgers = frozenset().union(*(signers for _, signers in self.published))
        attempts = [signers for under, signers in self.published if under == timestamp]
        return any(self.accepts(chain, timestamp, signers) for signers in (*attempts, forgers)) or any(
            self.can_reach_false_table(chain, successor) for successor in self.list_successors(timestamp)
        )

    def can_forge_result(self, timestamp: int) -> bool:
        """Try the lowest sound threshold, which is just over a third, with all who have ever forged."""
        forgers = frozenset().union(*(signers for _, signers in self.published))
        table = self.tables[timestamp]
        return 3 * sum(table.get(forger, 0) for forger in forgers) > sum(table.values())

    def can_deceive(self, chain: Chain, timestamp: int) -> bool:
        reachable = timestamp, *self.list_successors(timestamp)
        return self.can_reach_false_table(chain, timestamp) or any(map(self.can_forge_result, reachable))

    def refresh(self, _: Chain) -> None:
        if self.candidates and self.random.random() < 0.4:
            self.members.add(self.candidates.pop())
        self.tables.append({member: self.random.choice((1, 1, 2, 20)) for member in sorted(self.members)})

    def leave(self, _: Chain) -> None:
        self.members.discard(self.random.choice(sorted(self.rule.forgers & self.members) or OPERATORS))

    def hand_over(self, chain: Chain) -> None:
        if successors := self.list_successors(chain.latest):
            chain.latest = self.random.choice(successors)

    def forge(self, chain: Chain) -> None:
        if chain.latest == FALSE:
            return
        signers = frozenset(row for row in self.tables[chain.latest] if self.random.random() < 0.6)
        if self.accepts(chain, chain.latest, signers):
            self.published.append((chain.latest, signers))
            chain.evidence.append((chain.latest, signers))
            chain.latest = FALSE

    def reset(self, chain: Chain) -> None:
        """Execute a reset that was scheduled at any earlier time, if the rule allows that."""
        timestamp = self.random.choice(self.list_successors(FALSE))
        threshold = self.random.choice(THRESHOLDS)
        if self.rule.find_takeover(timestamp, MIN_STAKE) is None:
            assert all(under < timestamp for under, _ in self.published)
            chain.latest = timestamp
            chain.threshold = threshold
            chain.evidence.clear()
            assert not self.can_deceive(chain, timestamp)


def test_forgers_can_deceive_no_chain_that_the_rule_resets_or_resumes() -> None:
    recovered = 0
    exposed_without_evidence = 0
    for seed in range(1_200):
        random = Random(seed)
        world = World(random, [Chain(random.choice(THRESHOLDS)) for _ in range(2)])
        for _ in range(30):
            steps = world.refresh, world.leave, world.hand_over, world.forge, world.reset, world.reset
            random.choice(steps)(random.choice(world.chains))
            rule = world.rule
            for chain in (chain for chain in world.chains if not chain.evidence):
                takeover = rule.find_takeover(chain.latest, MIN_STAKE)
                is_exposed = world.can_deceive(chain, chain.latest)
                assert takeover is not None or not is_exposed, seed
                recovered += bool(world.published) and takeover is None
                exposed_without_evidence += is_exposed and not rule.forgers
            latest = len(world.tables) - 1
            if rule.find_takeover(latest, STAKE_CHAIN_MIN_STAKE) is None:
                assert not world.can_forge_result(latest), seed
    assert min(recovered, exposed_without_evidence) > 100


def test_a_takeover_needs_one_forger_or_former_members_with_over_a_third() -> None:
    first, second, third, fourth = OPERATORS[:4]
    tables = [TableWeights(1, {first: 1, second: 1, third: 1}), TableWeights(2, {})]

    def find(members: set[Address], forgers: set[Address]) -> Takeover | None:
        return TakeoverRule(tables, frozenset(members), frozenset(forgers)).find_takeover(1, MIN_STAKE)

    assert find({second, third}, set()) is None
    assert find({third}, set()) == Takeover(1, is_by_forgers=False)
    assert find({second, third}, {fourth}) is None
    assert find({second, third}, {first}) == Takeover(1, is_by_forgers=True)
    assert find({first, second, third, fourth}, {fourth}) == Takeover(1, is_by_forgers=True)
