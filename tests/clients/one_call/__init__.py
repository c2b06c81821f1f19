"""Makes many short-lived clients in one process of each language, and reads the key `k` with each.

A line of a driver's input has the variables of one client, as words NAME=HEX without the prefix COORDCTL_.
For each, the driver prints one line: `ok`, or the error. C++ starts quickly, and needs no such driver.
For an empty line, the driver for Java takes the variables of its process.
"""

import contextlib
import os
import shutil
import subprocess
from pathlib import Path

import java_package
import node_package
from harness import BIN, ENVIRONMENT, ROOT, skip

HERE = Path(__file__).parent


def install(client, folder):
    """Returns the command line of the client's driver, if it has one."""
    if client in NATIVE:
        return None
    if missing := {"go": lambda: not shutil.which("go") and "Go", "node": node_package.missing,
                   "java": java_package.missing}.get(client, bool)():
        skip(f"needs {missing}")
    if client == "go":
        module = (ROOT / "client/go/go.mod").read_text().split()[1]
        shutil.copy(HERE / "driver.go", folder)
        (folder / "go.mod").write_text(
            f'module driver\ngo 1.19\nrequire {module} v0.0.0\nreplace {module} => "{ROOT}/client/go"\n')
        subprocess.run(["go", "build", "-buildvcs=false"], cwd=folder, check=True,
                       env=os.environ | {"GO111MODULE": "on", "GOPROXY": "off", "GOWORK": "off"})
        return [folder / "driver"]
    if client == "node":
        node_package.install(folder)
        return ["node", shutil.copy(HERE / "driver.js", folder)]
    if client == "java":
        return [*java_package.install(folder, [HERE / "Driver.java"]), "Driver"]
    return ["env", f"PYTHONPATH={ROOT}/client/python", "/usr/bin/python3", "-B", HERE / "driver.py", client]


def environment(variables):
    return ENVIRONMENT | {f"COORDCTL_{name}": value for name, value in variables.items()}


def call_coordctl(variables):
    done = subprocess.run([BIN / "coordctl", "get", "k"], env=environment(variables), capture_output=True, timeout=60)
    return " ".join(done.stderr.decode().split()) if done.returncode else "ok"


def call_libcoord(variables):
    """By the contract's driver, which ends with its input."""
    with subprocess.Popen([BIN / "contract-driver"], env=environment(variables), bufsize=0, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as driver:
        with contextlib.suppress(BrokenPipeError):
            driver.stdin.write(b"10000 %d\nget k 0\n" % (1000 * int(variables["TIMEOUT"].strip("s\r\n"))))
        for line in map(bytes.decode, driver.stdout):
            if not line.startswith("k "):
                return line.strip()
            if line.startswith("k ended"):
                return line.split(" ", 3)[3].strip() or "ok"


NATIVE = {"libcoord": call_libcoord, "coordctl": call_coordctl}
CLIENTS = [*NATIVE, "go", "python", "asyncio", "node", "java"]


def call(client, command, settings):
    """Returns the result for each dictionary of variables."""
    if client in NATIVE:
        return list(map(NATIVE[client], settings))
    lines = [" ".join(f"{name}={value.encode().hex()}" for name, value in each.items()) + "\n" for each in settings]
    return subprocess.run(command, input="".join(lines), env=ENVIRONMENT, stdout=subprocess.PIPE, encoding="utf-8",
                          errors="replace", timeout=300, check=True).stdout.splitlines()
