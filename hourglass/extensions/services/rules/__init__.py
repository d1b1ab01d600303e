"""The rules of `judge_service`, by subject. They do no I/O."""
