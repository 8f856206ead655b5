"""Issues the certificates of a cluster on loopback, with `openssl`."""

import shutil
from pathlib import Path

from testbed import Testbed

from .machine import run


class Authority:
    def __init__(self, bed: Testbed) -> None:
        self._root = bed.directory("certificates")
        create(self._root, "authority")

    def issue(self, role: str, number: int) -> Path:
        """Returns the directory with `tls.crt`, `tls.key` and `ca.crt` of a process."""
        directory = self._root / f"{role}-{number}"
        if not directory.exists():
            directory.mkdir()
            identity = f"node/{number}" if role == "fuse" else f"bench/{role}/{number}"
            create(
                directory,
                role,
                *("-CA", self._root / "tls.crt", "-CAkey", self._root / "tls.key"),
                *("-addext", "basicConstraints=critical,CA:FALSE"),
                *("-addext", f"subjectAltName=URI:spiffe://forebay/{identity},IP:127.0.0.1"),
            )
            shutil.copy(self._root / "tls.crt", directory / "ca.crt")
        return directory


def create(directory: Path, name: str, *flags: str | Path) -> None:
    key = "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc"
    files = "-keyout", directory / "tls.key", "-out", directory / "tls.crt"
    run("openssl", "req", "-x509", "-subj", f"/CN={name}", *key, *files, *flags)
