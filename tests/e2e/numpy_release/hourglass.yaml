workflows: [workflow.py:matrix]
