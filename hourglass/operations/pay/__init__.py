"""Operators' pay: finds their shares of fees, claims the shares and withdraws the credit."""
