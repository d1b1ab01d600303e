"""`hourglass bus`: manages node keys and the configuration of secured NATS servers."""
