"""The recipes of docs/clients/engines.md run as they are written, one after the other."""

import subprocess
import sys
from pathlib import Path

from lake import Lake, extension_file, recipes


def test_the_recipes_for_python_and_the_shell(lake: Lake, tmp_path: Path) -> None:
    environment = lake.bed.environment | lake.serve().variables
    del environment["AWS_REGION"]

    def run(*command: str) -> str:
        return subprocess.check_output(command, env=environment, cwd=tmp_path, text=True)

    # From the file, because DuckDB would download it.
    run(
        sys.executable,
        "-c",
        f"import duckdb; duckdb.install_extension('{extension_file('httpfs')}')",
    )
    outputs = [run(sys.executable, "-c", recipe) for recipe in recipes("python")]
    expected = ["X-Amz-Signature=", "1   2", "id: [[1,2]]", "[1, 2]", " 2 │", "0\n"]
    assert all(text in output for text, output in zip(expected, outputs, strict=True)), outputs

    (tmp_path / "reports").mkdir()
    for program in "aws", "s5cmd", "s3cmd", "rclone":
        (tmp_path / "reports" / program).write_bytes(b"1")
        (recipe,) = (recipe for recipe in recipes("sh") if recipe.startswith(program))
        run("sh", "-ec", recipe)
        assert lake.get(f"reports/{program}") == b"1"
