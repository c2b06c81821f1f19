"""Compiles and runs the driver of each client, which takes its settings from coordctl's variables.

For each line `FEATURE SIZE ROUNDS PREFIX REVISION FILE`, a driver performs the rounds one after another, and prints how
many items were right. An error ends it. Its SIZE keys are PREFIX followed by 100000, 100001 and so on. FILE has their
value, which is text if the name ends in `.text`.

    get    reads the first key, which must have the value
    put    writes the first key, which must yield a revision after REVISION
    txn    writes all keys if the key PREFIX is absent, which must yield a result for each
    list   reads PREFIX, which must have the keys in order, each with the value
    watch  watches PREFIX after REVISION until it has SIZE events, and checks them like a list
    view   opens a view of PREFIX, checks its first copy like a list, and closes it
    lock   nests a lock named after each key, each of which must have a greater token than the one before
    job    nests a job named after each key, with a new run REVISION-NUMBER, which must be at its first attempt
    group  joins the first key's group until the work of all SIZE shards has started, and leaves
"""

import contextlib
import os
import select
import shutil
import subprocess
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import java_package
import node_package
from driver import compile_go, tree_of
from harness import BIN, ENVIRONMENT, ROOT

HERE = Path(__file__).parent
CLIENTS = ["libcoord", "go", "python", "asyncio", "node", "java"]
FEATURES = {"get", "put", "txn", "list", "watch", "view", "lock", "job", "group"}
# The side "peer" has etcd's clients, with the features that are compared.
PEERS = {"go": {"get", "put", "txn", "list", "watch"}, "python": {"get", "put"}}
# A client without this file has neither views nor groups.
VIEWS = {"node": "client/node/src/view.ts", "java": "client/java/src/main/java/coord/View.java"}


class Driver:
    def __init__(self, client: str, side: str, options: Namespace, folder: Path, settings: dict[str, str]) -> None:
        self.name, self.compiles = f"{client} of the side {side}", client in ("node", "java")
        source = tree_of(options.release, *["coord_installed"] * (client == "libcoord")) if side == "release" else ROOT
        lacks = {"view", "group"} if client in VIEWS and not (source / VIEWS[client]).exists() else set()
        self.features = PEERS[client] if side == "peer" else FEATURES - lacks
        folder.mkdir()
        if client == "libcoord":
            command = compile_cpp(source / "build/release" if side == "release" else BIN.parent, folder)
        elif client == "go":
            command = [compile_go(HERE, "etcd" if side == "peer" else "go", source, folder)]
        elif client == "node":
            node_package.install(folder, source)
            command = ["node", str(shutil.copy(HERE / "driver.js", folder))]
        elif client == "java":
            classes = ["Driver"] if lacks else ["Driver", "ServiceDriver"]
            java_package.install(folder, [HERE / f"{name}.java" for name in classes], source)
            command = ["java", "-cp", str(folder), classes[-1]]  # without the tests' flags, which limit the compiler
        else:
            command = ["env", f"PYTHONPATH={source}/client/python", "/usr/bin/python3", "-B",
                       str(HERE / "python_driver.py"), "etcd3" if side == "peer" else client]
        settings = settings | {"TIMEOUT": "60s"}  # on a busy machine, a JVM's first handshake can take seconds
        environment = ENVIRONMENT | {f"COORDCTL_{name}": value for name, value in settings.items()}
        self.process = subprocess.Popen(command, env=environment, bufsize=0, stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE)

    def ask(self, *words: object) -> int:
        assert self.process.stdin and self.process.stdout
        line = " ".join(map(str, words))
        self.process.stdin.write(f"{line}\n".encode())
        answer = select.select([self.process.stdout], [], [], 120)[0] and self.process.stdout.readline()
        assert answer, f"{self.name} has failed or hangs at: {line}"
        return int(answer)

    def close(self) -> None:
        with self.process:
            self.process.kill()


def compile_cpp(built: Path, folder: Path) -> list[str]:
    """Against the installed library, so that a release's tree needs no target for the driver."""
    subprocess.run(["cmake", "--install", built, "--component", "dev", "--prefix", folder], check=True,
                   stdout=subprocess.DEVNULL)
    flags = subprocess.check_output(["pkg-config", "--cflags", "--libs", next(folder.rglob("coord.pc"))], text=True)
    subprocess.run(["c++", "-O2", HERE / "driver.cc", "-o", folder / "driver", *flags.split()], check=True)
    return [str(folder / "driver")]


def start_drivers(options: Namespace, sides: list[str], folder: Path, settings: dict[str, str],
                  stack: contextlib.ExitStack) -> dict[tuple[str, str], Driver]:
    """By client and side. They end with the `stack`."""
    def start(client: str, side: str) -> Driver:
        driver = Driver(client, side, options, folder / f"{client}-{side}", settings)
        return stack.enter_context(contextlib.closing(driver))
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        started = {(client, side): pool.submit(start, client, side)
                   for client in options.clients for side in sides if side != "peer" or client in PEERS}
    return {key: driver.result() for key, driver in started.items()}
