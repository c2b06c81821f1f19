"""The fleet's driver for the Python client. clients.py describes its input and output."""

import os
import sys
import threading

import coord


def claim(number: str, _: str, name: str) -> None:
    try:
        with coord.Client() as client, client.lock(name) as lock:
            os.write(1, f"{number} held\n".encode())
            lock.lost.wait()
    except Exception as error:  # leaving the block raises LockLost
        os.write(1, f"{number} lost {error!r}\n".encode())


for line in sys.stdin:
    threading.Thread(target=claim, args=line.split(), daemon=True).start()
