"""Features built on the core. The agent, the aggregator and the libraries below them import nothing from here."""
