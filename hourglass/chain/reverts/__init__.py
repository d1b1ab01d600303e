"""Turns contracts' custom errors into reason codes and advice."""
