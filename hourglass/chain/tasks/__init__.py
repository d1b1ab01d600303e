"""Support for EigenLayer `TaskMailbox` tasks, which nodes execute like single-phase workflows."""
