"""Money in fee vaults: operators' pay, executions' bills, and the credits that accounts withdraw."""
