"""An agent's metrics, traces and logged refusals."""
