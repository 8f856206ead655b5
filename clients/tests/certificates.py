"""Issues the certificates of a cluster on loopback, with `openssl`."""

import shutil
import subprocess
from pathlib import Path

from testbed import Testbed


class Authority:
    def __init__(self, bed: Testbed) -> None:
        self._root = bed.directory("certificates")
        create(self._root, "authority")

    def issue(self, identity: str) -> Path:
        """Returns the directory with `tls.crt`, `tls.key` and `ca.crt` of a process."""
        directory = self._root / identity.replace("/", "-")
        if not directory.exists():
            directory.mkdir()
            create(
                directory,
                directory.name,
                *("-CA", self._root / "tls.crt", "-CAkey", self._root / "tls.key"),
                *("-addext", "basicConstraints=critical,CA:FALSE"),
                *("-addext", f"subjectAltName=URI:spiffe://forebay/{identity},IP:127.0.0.1"),
            )
            shutil.copy(self._root / "tls.crt", directory / "ca.crt")
        return directory


def create(directory: Path, name: str, *flags: str | Path) -> None:
    key = "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc"
    files = "-keyout", directory / "tls.key", "-out", directory / "tls.crt"
    command = ["openssl", "req", "-x509", "-subj", f"/CN={name}", *key, *files, *flags]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
