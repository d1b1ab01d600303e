workflows: [workflow.py:matrix, workflow.py:crash]
