"""Planted changes of commands, configuration files, mount options, JSON output and metrics."""

import unittest
from typing import ClassVar

from interfaces.facts import unchanged
from interfaces.kinds import commands, configuration, constants, metrics, options, output
from interfaces.tests.planting import Planting
from references.configuration import FILES
from references.metrics import parse

PLAIN = "#!/bin/sh\nprintf 'About\\n\\nUsage: program\\n'"
FOREBAY = """\
#!/bin/sh
case "$*" in
--help) printf 'About\\n\\nUsage: forebay <COMMAND>\\n\\nCommands:\\n  find  Find\\n' ;;
'find --help') cat <<'END'
Find

Usage: forebay find [OPTIONS] --master <ADDRESS> [PATH]...

Arguments:
  [PATH]...  Where

Options:
      --master <ADDRESS>  Masters [env: FOREBAY_MASTER=]
  -r, --recursive         Below
      --type <TYPE>       Type [possible values: f, d]
END
;;
*) echo 'unexpected argument' >&2; exit 2 ;;
esac
"""


class Commands(Planting):
    kind = commands.COMMAND
    files: ClassVar = {
        "bin/forebay": FOREBAY,
        "bin/forebay-operator": PLAIN,
        "bin/forebay-csi": PLAIN,
    }

    def test_breaks(self):
        self.caught("forebay find is missing", ("find", "search"))
        self.caught("--recursive is missing", ("--recursive", "--recurse"))
        self.caught("-r is missing", ("-r, ", "-R, "))
        self.caught("$FOREBAY_MASTER is missing", ("FOREBAY_MASTER", "FOREBAY_MASTERS"))
        self.caught("took no value and takes a value", ("--recursive ", "--recursive <N>"))
        self.caught("no longer takes the value d", ("f, d", "f, dir"))
        self.caught("--type has become required", ("[OPTIONS]", "[OPTIONS] --type <TYPE>"))
        self.caught("#1 has become required", ("[PATH]", "<PATH>"))
        self.caught("#1 took one|many and takes one", ("]...", "]"))

    def test_aliases(self):
        self.allowed(("--recursive         Below", "--deep  Below [aliases: --recursive]"))


class Configuration(Planting):
    kind = configuration.CONFIG
    files: ClassVar = {
        "dataplane/config/src/lib.rs": "".join(
            f"pub struct {name} {{\n    pub tiers: Vec<Tier>,\n}}\n" for name in FILES
        ),
        "dataplane/config/src/tier.rs": """
            pub struct Tier {
                pub dir: PathBuf,
                #[serde(default)]
                pub medium: Medium,
                pub size: Option<u64>,
            }
            #[serde(rename_all = "UPPERCASE")]
            pub enum Medium {
                Mem,
                Ssd,
            }
        """,
    }

    def test_breaks(self):
        self.caught("forebay worker tiers[].dir is missing", ("dir:", "path:"))
        self.caught("tiers[].size has become required", ("Option<u64>", "u64"))
        self.caught("took integer and takes boolean", ("u64", "bool"))
        self.caught("no longer takes the value SSD", ("Ssd", "Nvme"))

    def test_aliases(self):
        self.allowed(("pub dir:", '#[serde(alias = "dir")]\n    pub path:'))
        self.allowed(("pub tiers:", '#[serde(alias = "tiers")]\n    pub disks:'))
        self.allowed(("Ssd", '#[serde(alias = "SSD")]\n    Nvme'), ("u64", "f64"))


class Options(Planting):
    kind = options.OPTION
    files: ClassVar = {
        options.PAGE: """
            ## Amazon S3

                forebay local ~/data s3://bucket

            Credentials: `AWS_ACCESS_KEY_ID`.

            | `region` | Region | text | none |

            ## Shared by `s3://`, `gs://`

            | `write` | Mode | `off`, `back` | `off` |
            | `copies` | Copies | 1 to 3 | 2 |
        """
    }

    def test_changes(self):
        self.caught("s3 region is missing", ("`region`", "`location`"))
        self.caught("gs write is missing", (", `gs://`", ""))
        self.caught("credential AWS_ACCESS_KEY_ID is missing", ("AWS_", "S3_"))
        self.caught("no longer takes the value back", ("`back`", "`behind`"))
        self.caught("had the maximum 3 and has 2", ("to 3", "to 2"))
        self.allowed(("to 3", "to 5"), ("`back`", "`back`, `through`"))


class Names(Planting):
    kind = constants.NAME
    files: ClassVar = {
        "docs/guides/events.md": "Set `FOREBAY_TOKEN` and `forebay.io/locality`.",
        "docs/decisions/0001-hash.md": "The label `forebay.io/hash`.",
        "operator/src/lib.rs": """
            const TOKEN: &str = "FOREBAY_TOKEN";
            const LOCALITY: &str = "forebay.io/locality";
            const HASH: &str = "forebay.io/hash";
        """,
    }

    def test_changes(self):
        self.caught("FOREBAY_TOKEN is missing", ("_TOKEN", "_SECRET"))
        self.caught("forebay.io/locality is missing", ("locality", "near"))
        self.allowed(("hash", "digest"), ("`FOREBAY_TOKEN`", "a token"))


class Volumes(Planting):
    kind = constants.CSI
    files: ClassVar = {
        "csi/src/volume.rs": """
            const WRITABLE: &str = "writable";
            flags! {
                NoExec = "noexec" => NOEXEC,
            }
            for (key, value) in attributes {
                match key.as_str() {
                    "subPath" => sub_path = value,
                    WRITABLE => {}
                    _ => {}
                }
            }
        """
    }

    def test_changes(self):
        self.caught("attribute subPath is missing", ("subPath", "directory"))
        self.caught("attribute writable is missing", ('"writable"', '"write"'))
        self.caught("attribute subPath has become required", ("= value", '= missing("subPath")'))
        self.caught("mount option noexec is missing", ("noexec", "exec"))
        self.allowed(('"subPath"', '"directory" | "subPath"'))


class Routes(Planting):
    kind = constants.HTTP
    files: ClassVar = {"dataplane/service/src/http.rs": 'router.route("/readyz", get(ready))'}

    def test_changes(self):
        self.caught("GET /readyz is missing", ("/readyz", "/ready"))
        self.allowed(("router", 'router.route("/livez", get(live))'))


class Calls(Planting):
    kind = constants.FUSE
    files: ClassVar = {
        "dataplane/fuse/src/lib.rs": """
            const ROOT: &str = "user.forebay.root";
            const MARKER: &[u8] = b"user.s3.marker";
            const SIZE: usize = 8192;
            const AHEAD: Opcode = opcode::write::<[u8; SIZE]>(b'F', 1);
        """
    }

    def test_changes(self):
        self.caught("xattr user.forebay.root is missing", (".root", ".path"))
        self.caught("xattr user.s3.marker is missing", (".marker", ".folder"))
        self.caught("ioctl (b'F', 1) is missing", ("', 1", "', 2"))
        self.caught("and is write [u8; 4096]", ("8192", "4096"))
        self.allowed(("SIZE", "BYTES"))


class Output(unittest.TestCase):
    def test_json(self):
        def breaks(*workers):
            old = output.shapes({"report": [{"workers": [{"id": 1, "fault": None}]}]})
            return list(unchanged(old, output.shapes({"report": [{"workers": list(workers)}]})))

        self.assertEqual(breaks({"id": 1.5, "fault": "full", "zone": "a"}), [])
        self.assertEqual(breaks({"id": 1}), ["report .workers[].fault is missing"])
        for value, shown in (("1", "string"), (True, "boolean"), (None, "null")):
            self.assertEqual(
                breaks({"id": value, "fault": None}),
                [f"report .workers[].id was number and is {shown}"],
            )

    def test_metrics(self):
        served = '# HELP opens Opens.\n# TYPE opens counter\nopens_total{mode="a"} 1\n'

        def breaks(*edit):
            facts = (metrics.described(parse(text)) for text in (served, served.replace(*edit)))
            return list(unchanged(*facts))

        self.assertEqual(breaks("{", '{tier="b",'), [])
        self.assertIn("opens is missing", breaks("opens", "opened"))
        self.assertEqual(breaks("counter", "gauge"), ["opens was counter and is gauge"])
        self.assertEqual(breaks("mode", "kind"), ["opens label mode is missing"])
