"""The features that run in an aggregator beside its core. Their contract clients are in `hourglass.extensions`."""
