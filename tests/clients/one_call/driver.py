"""The driver for Python. __init__.py describes its input and output."""

import asyncio
import os
import sys
from unittest import mock

import coord


async def get_in_a_task():
    async with coord.AsyncClient() as client:
        return await client.get("k")


def get():
    with coord.Client() as client:
        return client.get("k")


for line in sys.stdin:
    words = (word.split("=") for word in line.split())
    with mock.patch.dict(os.environ, {f"COORDCTL_{name}": bytes.fromhex(value).decode() for name, value in words}):
        try:
            asyncio.run(get_in_a_task()) if sys.argv[1] == "asyncio" else get()
            print("ok")
        except coord.Error as error:
            print(*str(error).splitlines())
