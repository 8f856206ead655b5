"""The package installs into an empty environment, and works outside of the checkout.

FOREBAY_WHEELS names a directory with the wheels of fsspec and flit_core, so no index is needed.
"""

import os
import shutil
import subprocess
import sys
import venv
from pathlib import Path

import pytest

PROGRAM = """
import importlib.resources, sys, fsspec
assert "forebay" not in sys.modules
with fsspec.open("forebay://data/file", "r") as file:
    print(file.read())
import forebay
assert forebay.__file__.startswith(sys.prefix), forebay.__file__
assert importlib.resources.files("forebay").joinpath("py.typed").is_file()
print(forebay.ahead(["forebay://data/file"]), *forebay.PrefetchSampler([0], ["forebay://data/file"]))
"""


def pip(*arguments):
    offline = ["--quiet", "--no-index", "--find-links", os.environ["FOREBAY_WHEELS"]]
    subprocess.run([sys.executable, "-m", "pip", *arguments, *offline], check=True)


def wheel(checkout):
    pip("wheel", "--no-deps", "--wheel-dir", checkout.parent, checkout / "clients/python")
    (built,) = checkout.parent.glob("forebay-*-py3-none-any.whl")
    return built


def git_url(checkout):
    git = ["git", "-C", checkout, "-c", "user.name=Test", "-c", "user.email=test@example.com"]
    environment = {"PATH": os.environ["PATH"]}
    for command in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "--message=Test"]):
        subprocess.run([*git, *command], check=True, env=environment)
    return f"git+file://{checkout}#subdirectory=clients/python"


@pytest.mark.parametrize("source", [wheel, git_url])
def test_the_installed_package_reads_a_mount(source, cold_claim, tmp_path):
    checkout, python = tmp_path / "checkout", tmp_path / "venv/bin/python"
    shutil.copytree(Path(__file__).parents[1], checkout / "clients/python")
    venv.create(tmp_path / "venv", symlinks=True)
    pip("--python", python, "install", "--no-cache-dir", source(checkout))
    shutil.rmtree(checkout)
    cold_claim({"file": b"content"})
    output = subprocess.check_output([python, "-I", "-c", PROGRAM], cwd=tmp_path, text=True)
    assert output == "content\n1 0\n"
