"""The driver for Python, and with the argument `asyncio` for AsyncClient. ../../README.md has its protocol."""

import asyncio
import contextlib
import inspect
import os
import socket
import sys
import threading
import time
import traceback
from pathlib import Path

import coord

IS_ASYNC = sys.argv[1] == "asyncio"
clients, finished, loop = {}, set(), asyncio.new_event_loop()


def getaddrinfo(host, *arguments, original=socket.getaddrinfo, **options):
    ips = [line.split()[0] for line in Path("hosts").read_text().splitlines() if line.endswith(f" {host}")] or [host]
    return [each for ip in ips for each in original(ip, *arguments, **options | {"flags": socket.AI_NUMERICHOST})]


def report(number, event, text=""):
    os.write(1, " ".join(f"{number} {event} {text}".split()).encode(errors="replace") + b"\n")


def create(name, *settings):
    settings = dict(each.split("=", 1) for each in settings)
    os.environ = {f"COORDCTL_{key}": value for key, value in settings.items() if key.isupper()}
    options = {key: value == "true" if key in ("tls", "stay") else value
               for key, value in settings.items() if key.islower()}
    ttl = float(options.pop("ttl"))
    clients[name] = (coord.AsyncClient if IS_ASYNC else coord.Client)(**options), ttl


async def settle(result):
    return await result if inspect.isawaitable(result) else result


async def perform(number, verb, client, ttl, name="", value="", new=""):
    def lasts(hold):
        if not hold.held:
            report(number, "lost")
        return hold.held and number not in finished and not (hasattr(hold, "stop") and hold.stop.is_set())

    def blocking_work(hold):
        report(number, "granted", hold.token)
        while lasts(hold):
            time.sleep(0.05)  # the polling interval

    async def async_work(hold):
        report(number, "granted", hold.token)
        try:
            while lasts(hold):
                await asyncio.sleep(0.05)
        except asyncio.CancelledError:
            lasts(hold)
            raise

    async def hold(acquirer):
        grant = await settle(acquirer.acquire())
        await settle(work(grant))
        await settle(grant.release())

    async def join():
        worker = client.join(name, "v", shards=1, work=work, ttl=ttl)
        async with worker if IS_ASYNC else contextlib.nullcontext():
            await settle(worker.wait())

    async def follow(feed, describe=lambda _: ""):
        feed = await feed.__aenter__() if IS_ASYNC else feed
        report(number, "started")
        while True:
            report(number, "saw", describe(await settle(feed.next())))

    async def then(result, convert):
        return convert(await settle(result))

    work = async_work if IS_ASYNC else blocking_work
    return await settle({
        "get": lambda: then(client.get(name), lambda item: item and item.text),
        "describe": lambda: then(client.get(name), "{0.create_revision} {0.mod_revision} {0.version} {0.text}".format),
        "put": lambda: then(client.put(name, value), lambda result: result.revision),
        "cas": lambda: then(client.cas(name, value, new), lambda result: int(bool(result))),
        "increment": lambda: client.increment(name),
        "count": lambda: client.count(name),
        "delete": lambda: then(client.delete(name), lambda result: result.deleted),
        "leader": lambda: then(client.leader(name), lambda leader: leader and leader.text),
        "lock": lambda: hold(client.lock(name, ttl=ttl)),
        "campaign": lambda: hold(client.campaign(name, "v", ttl=ttl)),
        "lead": lambda: client.lead(name, "v", work, ttl=ttl),
        "job": lambda: client.run_once(name, work, id="1", ttl=ttl),
        "join": join,
        "watch": lambda: follow(client.watch(name, after=int(value)), lambda event: event.text),
        "observe": lambda: follow(client.observe(name)),
        "view": lambda: follow(client.view(name)),
        "close": client.close,
    }[verb]())


async def run(number, verb, name, *arguments):
    try:
        result = create(name, *arguments) if verb == "new" else await perform(number, verb, *clients[name], *arguments)
        report(number, "ended", f"ok {'' if result is None else result}")
    except BaseException as error:
        report(number, "trace", traceback.format_exc())
        report(number, "ended", f"{error.code} {error.outcome} {error}" if isinstance(error, coord.Error) else error)


socket.getaddrinfo = getaddrinfo
threading.Thread(target=loop.run_forever, daemon=True).start()
for line in sys.stdin:
    number, verb, *words = line.rstrip("\n").split(" ")
    if verb == "finish":
        finished.add(number)
        continue
    call = run(number, verb, *(bytes.fromhex(word).decode() for word in words))
    if IS_ASYNC or verb == "new":  # on one thread, because it replaces the variables
        asyncio.run_coroutine_threadsafe(call, loop)
    else:  # it never suspends, and the blocking client must not see an event loop
        threading.Thread(target=next, args=[call.__await__(), None], daemon=True).start()
