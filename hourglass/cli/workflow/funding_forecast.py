"""Forecasts a workflow's spending for `workflow validate`, with the amounts that its project or its creator has."""

from dataclasses import replace

from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.operations.declared.needs import find_needs
from hourglass.operations.declared.split import find_shares, gas_fraction, split_funding
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.operations.project.settings import find_spec_project, load_project
from hourglass.operations.review.forecast import Forecast
from hourglass.operations.review.funding_review import FundingReview


def review_funding(
    spec: str, found: Forecast, chain_id: int, account: PayerAccount | None
) -> FundingReview | None:
    """Return the forecast with its amounts, or None if the project gives its schedules deposits of their own.

    An account that has a budget counts with its balance. Raises ConfigError if the project file is invalid.
    """
    funding = FundingConfig() if (folder := find_spec_project(spec)) is None else load_project(folder).funding
    needs = find_needs(found.definitions, chain_id, bool(found.feed_update))
    shares, _ = find_shares(funding, needs, chain_id)
    if not shares.balance:
        return None
    if funding.schedules is not None and funding.schedules.per_day is not None:
        found = replace(found, event_limits=(funding.schedules.per_day,) * len(found.event_limits))
    split = split_funding(funding, needs, chain_id)
    review = FundingReview(found, gas_share=gas_fraction(funding, needs, chain_id), gas=split.gas)
    if (declared := split.balance) is not None:
        review = replace(review, balance=declared.deposit, budget=declared.per_day)
    if account is not None and account.budget:
        review = replace(review, balance=account.balance, budget=max(account.budget, review.budget or 0))
    return review
