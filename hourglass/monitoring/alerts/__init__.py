"""Alert rules, and their evaluation and delivery to a webhook.

`rules.py` defines all alerts, and `deploy/monitoring/alerts.yaml` is generated from it for Prometheus. Without
Prometheus, a node can evaluate the rules on its own metrics (`watch.py`). `expressions.py`, `rules.py` and
`alert_group.py` do no I/O and take the current time as an argument.
"""
