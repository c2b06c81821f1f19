"""The client for Node.js, compiled for tests by the system's TypeScript."""

import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def missing() -> str | None:
    return None if shutil.which("node") and shutil.which("tsc") else "Node.js and TypeScript"


def install(folder: Path, source: Path = ROOT) -> None:
    """Lets the programs in that folder import "coord"."""
    typescript = Path(shutil.which("tsc") or "tsc").resolve().parents[1]
    subprocess.run(["node", ROOT / "tests/clients/node/transpile.js", typescript, source / "client/node",
                    folder / "node_modules/coord"], check=True)
