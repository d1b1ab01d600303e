"""Read-only checks of nodes and deployments. `results.py` defines their statuses and grades."""
