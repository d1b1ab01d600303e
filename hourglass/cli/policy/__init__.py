"""`hourglass policy`: the trust policies through which consumers choose the workflow versions that they accept."""
