"""Forecasts when work will stop because an operator table is too old."""
