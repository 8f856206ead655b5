"""Checks that the official client lists and downloads exactly the files of a directory."""

import argparse
import filecmp
import os
import sys
import tempfile
from pathlib import Path

from repository import walk


def sizes(directory: Path) -> dict[str, int]:
    files = filter(Path.is_file, walk(directory, recursive=True))
    return {str(file.relative_to(directory)): file.stat().st_size for file in files}


def check(repo: str, directory: Path) -> None:
    # The client reads its environment on import.
    from huggingface_hub import HfApi, RepoFile, snapshot_download

    kind = "dataset" if repo.startswith("datasets/") else "model"
    name, _, revision = repo.removeprefix("datasets/").partition("@")
    revision = revision or "main"
    entries = HfApi().list_repo_tree(name, repo_type=kind, revision=revision, recursive=True)
    listed = {entry.path: entry.size for entry in entries if isinstance(entry, RepoFile)}
    snapshot = Path(snapshot_download(name, repo_type=kind, revision=revision))
    expected = sizes(directory)
    for source, actual in (("listing", listed), ("download", sizes(snapshot))):
        if difference := actual.items() ^ expected.items():
            sys.exit(f"the {source} differs from {directory}: {sorted(difference)}")
    for path in expected:
        if not filecmp.cmp(snapshot / path, directory / path, shallow=False):
            sys.exit(f"the downloaded {path} differs from {directory / path}")
    print(f"{len(expected)} files match at {snapshot.name}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("endpoint", help="URL of the hub; set HF_TOKEN if it requires a token")
    parser.add_argument("repo", help="[datasets/]ORG/NAME[@REVISION]")
    parser.add_argument("directory", type=Path, help="the expected files")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        os.environ.update(
            HF_ENDPOINT=options.endpoint,
            HF_HOME=home,
            HF_HUB_CACHE=f"{home}/hub",
            HF_HUB_DISABLE_PROGRESS_BARS="1",
            HF_HUB_DISABLE_TELEMETRY="1",
            # The test hub lists Xet hashes but does not implement the Xet protocol.
            HF_HUB_DISABLE_XET="1",
        )
        check(options.repo, options.directory)


if __name__ == "__main__":
    main()
