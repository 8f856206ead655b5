"""contracts.py JAR HADOOP: runs the Java tests with that version of Hadoop on real mounts.

Further arguments go to Maven, such as -Dtest=FilesTest. FOREBAY_BIN names the program.
"""

import os
import subprocess
import sys
from pathlib import Path

from testbed import testbed


def main(jar: str, hadoop: str, *arguments: str) -> None:
    with testbed() as bed:
        bed.local("bucket", "s3://lake", f"endpoint={bed.memory_s3()}", "write=through")
        metrics = bed.two_nodes("s3://lake", f"endpoint={bed.memory_s3()}", "write=through")
        (bed.work / "directory").mkdir()
        bed.local("directory", bed.work / "directory", "write=through")
        (bed.work / "read-only").mkdir()
        (bed.work / "read-only/greeting").write_text("hello")
        bed.local("read-only", bed.work / "read-only")

        maven = ["mvn", "--batch-mode", "--no-transfer-progress", "test", *arguments]
        maven += [f"-Dhadoop.version={hadoop}", f"-Dforebay.work={bed.work}"]
        maven += [f"-Dforebay.jar={Path(jar).resolve()}", f"-Dforebay.metrics={metrics}"]
        # Hadoop's tests of permissions expect this umask.
        subprocess.run(
            maven,
            cwd=Path(__file__).parent,
            env=os.environ | {"LC_ALL": "C.UTF-8"},
            umask=0o022,
            check=True,
        )


if __name__ == "__main__":
    main(*sys.argv[1:])
