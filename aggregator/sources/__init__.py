"""The aggregator's work sources: phases from `WorkflowStateMachine` and tasks from `TaskMailbox`."""
