"""The retry policy of each job type.

A delivery's policy depends on a setting and on the result, and is in
`aggregator/extensions/delivery/jobs/retry_policy.py`.
"""

from aggregator.work.retries import RetryPolicy

SESSION_RETRY_POLICY = RetryPolicy(initial_backoff_s=1.0, max_backoff_s=1.0, max_local_backoff_s=10.0)
"""For opening the session of a phase or a task."""
TIMEOUT_RETRY_POLICY = RetryPolicy(
    initial_backoff_s=3.0, max_backoff_s=3_600.0, max_local_backoff_s=10.0, event_timeout_s=6.0
)
"""For the timeout of a phase that has missed its deadline."""
FEED_RETRY_POLICY = RetryPolicy(initial_backoff_s=5.0, max_backoff_s=60.0, max_local_backoff_s=60.0)
"""For a feed's updates and the calls of a `watch`. Retries never stop, because a later value may succeed."""
SCHEDULE_RETRY_POLICY = RetryPolicy(initial_backoff_s=5.0, max_backoff_s=300.0)
"""For starting or skipping a schedule's occurrence."""
PAYMENT_RETRY_POLICY = RetryPolicy(initial_backoff_s=30.0, max_backoff_s=30.0)
"""For collecting a schedule's late reimbursement of a start."""
RENEWAL_RETRY_POLICY = RetryPolicy(initial_backoff_s=5.0, max_backoff_s=60.0, max_local_backoff_s=30.0)
"""For moving a stream to a newer operator table."""
TABLE_RETRY_POLICY = RetryPolicy(
    initial_backoff_s=15.0, max_backoff_s=600.0, max_local_backoff_s=180.0, event_timeout_s=60.0
)
"""For the refreshes and handovers of operator tables."""
VAULT_RETRY_POLICY = RetryPolicy(initial_backoff_s=3.0, max_backoff_s=3_600.0)
"""For the fee vault's recounts, refunds and payouts."""
EARLIER_VAULT_RETRY_POLICY = RetryPolicy(initial_backoff_s=3.0, max_backoff_s=300.0)
"""For the settlements and refunds of earlier vaults."""

POLICIES = (
    SESSION_RETRY_POLICY,
    TIMEOUT_RETRY_POLICY,
    FEED_RETRY_POLICY,
    SCHEDULE_RETRY_POLICY,
    PAYMENT_RETRY_POLICY,
    RENEWAL_RETRY_POLICY,
    TABLE_RETRY_POLICY,
    VAULT_RETRY_POLICY,
    EARLIER_VAULT_RETRY_POLICY,
)
"""Every policy of this module. A test fails if a policy is missing."""
LONGEST_BACKOFF_S = max(policy.max_backoff_s for policy in POLICIES)
"""The longest backoff of this module's policies."""
