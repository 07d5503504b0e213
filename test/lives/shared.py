"""Importing this makes the modules of test/stress importable: its nodes, its network, and its words for processes and replies."""
import os
import sys

TEST = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
ROOT = os.path.dirname(TEST)
sys.path.append(os.path.join(TEST, 'stress'))

from judge import Error, Start, by, sees  # noqa: E402
from tally import Tally  # noqa: E402

__all__ = ['ROOT', 'Error', 'Start', 'Tally', 'by', 'sees']
