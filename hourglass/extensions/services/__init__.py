"""Services: the health of a workflow as its author sees it, across versions, schedules and chains."""
