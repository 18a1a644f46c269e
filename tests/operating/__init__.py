"""An operator's commands and slips."""
