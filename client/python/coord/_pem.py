"""Keys and certificates in PEM files, as people save them.

The module ssl reads a key only from a path, and a cleaned copy must not reach a disk. So where the system has no files
in memory, OpenSSL gets the originals, and refuses some forms.
"""

import codecs
import contextlib
import os
import re
import ssl
from collections.abc import Iterator
from pathlib import Path

File = str | os.PathLike[str]

_CERTIFICATE = re.compile(rb"-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]*.*")
_PLAIN_KEY = re.compile(rb"-----BEGIN (?!ENCRYPTED).*PRIVATE KEY-----(?!\s*Proc-Type)")
_HAS_MEMORY_FILES = hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd")


def read_pem(file: File) -> bytes:
    """Without the indentation of text from YAML, and the byte order marks and missing line ends of joined files."""
    if b"\0" in (text := Path(file).read_bytes()):
        raise ValueError("it is not text in UTF-8")
    text = text.replace(codecs.BOM_UTF8, b"\n").replace(b"----------BEGIN", b"-----\n-----BEGIN")
    text = re.sub(rb"(?m)^[ \t]+", b"", text)
    if re.fullmatch(rb"[A-Za-z0-9+/=\s]{64,}", text.strip()):
        raise ValueError("it is in base64, so decode it with base64 -d")
    if b"-----END" in text and b"\n-----END" not in text:
        raise ValueError("its line breaks are missing")
    return text


def load_authorities(context: ssl.SSLContext, file: File) -> None:
    with _in_memory(read_pem(file)) if _HAS_MEMORY_FILES else contextlib.nullcontext(file) as path:
        context.load_verify_locations(path)


def load_chain(context: ssl.SSLContext, cert: File, key: File) -> None:
    """OpenSSL takes the first certificate for the key's, but a login file may have a CA before it."""
    if not _HAS_MEMORY_FILES:
        return context.load_cert_chain(cert, key, password=lambda: b"")  # never prompt
    blocks, causes = _CERTIFICATE.findall(read_pem(cert)), set()
    if not _PLAIN_KEY.search(key_text := read_pem(key)):
        raise ValueError("no unencrypted key in PEM format")
    with _in_memory(key_text) as key_path:
        for own in blocks:
            try:
                for chain in [own], dict.fromkeys([own, *blocks]):  # alone first, because a bundle is slow to load
                    with _in_memory(b"\n".join(chain)) as path:
                        context.load_cert_chain(path, key_path, password=lambda: b"")
                return
            except ssl.SSLError as error:
                causes.add(error.reason or "damaged")
    raise ValueError(f"no certificate in PEM format belongs to the key {sorted(causes)}")


@contextlib.contextmanager
def _in_memory(text: bytes) -> Iterator[File]:
    with open(os.memfd_create("coord-pem"), "wb", buffering=0) as file:
        file.write(text)
        yield f"/proc/self/fd/{file.fileno()}"
