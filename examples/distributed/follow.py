"""Prints the logs of a run as `tail -f` does, until it has finished: follow.py DIRECTORY."""

import sys
import time
from pathlib import Path
from typing import TextIO

root = Path(sys.argv[1])
logs: dict[Path, TextIO] = {}
news = ""
while "finished" not in news:
    time.sleep(1)
    logs |= {path: path.open() for path in root.glob("logs/*.log") if path not in logs}
    news = "".join(log.read() for log in logs.values())
    print(news, end="")
print(f"the result is {(root / 'result').readlink()}")
