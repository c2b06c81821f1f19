"""The package of the wheel coord-server: launchers for the programs beside this file.

The programs are package data and not scripts, because `pip install --target` records wrong paths for scripts.
"""

import os
import signal
import sys


def coordd() -> None:
    _execute("coordd")


def coordctl() -> None:
    _execute("coordctl")


def _execute(name: str) -> None:
    for number in signal.SIGPIPE, signal.SIGXFSZ:  # Python ignores them, and the program would inherit that
        signal.signal(number, signal.SIG_DFL)
    program = os.path.join(os.path.dirname(__file__), name)
    os.execv(program, [program, *sys.argv[1:]])
