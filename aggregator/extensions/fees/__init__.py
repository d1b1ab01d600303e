"""The aggregator's jobs for fees: attendance, recounts, refunds and payouts."""
