"""The client for Java, compiled for tests by the system's JDK."""

import functools
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Sequence

ROOT = Path(__file__).resolve().parents[2]
JUNIT = [Path(f"/usr/share/java/{name}.jar") for name in (
    "junit-jupiter-api", "junit-jupiter-engine", "junit-platform-commons", "junit-platform-console",
    "junit-platform-engine", "junit-platform-launcher", "junit-platform-reporting", "opentest4j", "apiguardian-api",
    "picocli")]
QUICK = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"]  # a start costs half the processor time


@functools.cache
def version() -> int:
    """The JDK's major version, or 0."""
    text = shutil.which("javac") and subprocess.run(["javac", "-version"], capture_output=True, text=True).stdout
    found = re.match(r"javac (\d+)", text or "")
    return int(found[1]) if found else 0


def missing() -> str | None:
    return None if version() >= 17 else "a JDK, 17 or later"


def install(folder: Path, programs: Sequence[Path], source: Path = ROOT, jars: Sequence[Path] = ()) -> list[str]:
    """Compiles the client and the programs into that folder. Returns their command line, without the class."""
    path = os.pathsep.join(map(str, [folder, *jars]))
    subprocess.run(["javac", *(f"-J{flag}" for flag in QUICK), "-encoding", "UTF-8", "-proc:none", "-d", folder,
                    "-cp", path, *(source / "client/java/src/main/java/coord").glob("*.java"), *programs], check=True)
    return ["java", *QUICK, "-cp", path]
