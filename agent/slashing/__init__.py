"""Alerts the operator to accusations, slashes and changes of slasher."""
