"""The client for Node.js, compiled for tests."""

import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TOOLS = ROOT / ".ci/node-tools"


def missing() -> str | None:
    return None if shutil.which("node") and subprocess.call(TOOLS) == 0 else "Node.js, and npm's registry once"


def install(folder: Path, source: Path = ROOT) -> None:
    """Lets the programs in that folder import "coord". The types are left to .ci/lint."""
    project, package = source / "client/node", folder / "node_modules/coord"
    subprocess.run([TOOLS, "tsc", "--project", project, "--noCheck", "--types", "null", "--declaration", "false",
                    "--rootDir", project / "src", "--outDir", package / "dist"], check=True)
    shutil.copy(project / "package.json", package)
