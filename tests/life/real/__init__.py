"""Long lives of the templates on the real contracts: `hourglass.testing.life`, with further faults and checks.

services.py   each project, with its template's stories     stories.py   further stories
faults.py     further faults                                 tables.py    both sources of operator tables
truth.py      what really is wrong                           records.py   the books, read from the blocks
judge.py      the observer that applies `oracle.py`, `bill.py` and `pay.py`
"""
