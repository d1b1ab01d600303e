"""`hourglass bench`: one file for each thing that is measured."""
