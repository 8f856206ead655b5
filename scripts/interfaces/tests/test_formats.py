"""Planted changes of what is stored."""

from typing import ClassVar

from interfaces.kinds import constants, encodings, protobuf
from interfaces.tests.planting import Planting

DERIVE = "#[derive(Serialize, Deserialize)]"


class Encodings(Planting):
    kind = encodings.ENCODING
    files: ClassVar = {
        "dataplane/meta/src/command.rs": f"""
            {DERIVE}
            pub struct Proposal {{
                /// When, in nanoseconds.
                pub now_ns: i64,
                pub command: Command,
            }}
            {DERIVE}
            pub enum Command {{
                Start,
                Stop,
                Chown {{ ino: Ino, uid: u32, gid: u32 }},
                Refuse(Vec<(Code, Bytes)>, Box<Command>),
            }}
        """,
        "dataplane/meta/src/legacy/mod.rs": "// none",
        "dataplane/types/src/lib.rs": """
            id!(
                /// An inode.
                Ino,
                u64
            );
            codes! {
                NotFound = 1,
                Busy = 2,
            }
        """,
    }

    def test_breaks(self):
        self.caught("Start had the number 0 and has 1", ("Start,\n    Stop", "Stop,\n    Start"))
        self.caught("Stop had the number 1 and has 2", ("Stop", "Pause,\n    Stop"))
        self.caught("Busy had the number 1 and has 2", ("Busy", "Full = 3,\n    Busy"))
        self.caught("Busy with the number 1 is missing", ("Busy = 2,", ""))
        self.caught("uid had the number 1 and has 2", ("uid: u32, gid", "gid: u32, uid"))
        self.caught("gid with the number 2 is missing", (", gid: u32", ""))
        self.caught("Chown has the new field mode", ("gid: u32", "gid: u32, mode: Option<u16>"))
        self.caught("Stop has the new field bool", ("Stop", "Stop(bool)"))
        self.caught(
            "Proposal has the new field term",
            ("command: Command,", "command: Command,\n    #[serde(default)]\n    term: u64,"),
        )
        self.caught("Proposal.now_ns was i64 and is u64", ("i64", "u64"))
        self.caught("was u64 and is u32", ("u64", "u32"))
        self.caught("Refuse.0 was Vec<", ("Vec<", "Option<"))
        self.caught("Proposal is missing", ("Proposal", "Entry"), ("i64", "u8"))

    def test_compatible_changes(self):
        self.allowed(("Proposal", "Entry"), ("Command", "Change"), ("Stop", "End"), ("uid", "user"))
        self.allowed(("Command>),", "Command>),\n    Pause(u8),"))
        self.allowed(("Stop", "FormerStop"), ("Command>),", "Command>),\n    Stop(bool),"))
        self.allowed(("ino: Ino", "ino: u64"), ("Bytes", "Vec<u8>"))
        for skip in ("skip", 'skip_deserializing, skip_serializing_if = "Option::is_none"'):
            self.allowed(("gid: u32", f"gid: u32, #[serde({skip})] key: Option<u8>"))
        self.allowed(
            ("Chown { ino: Ino, uid: u32, gid: u32 }", "Chown(Owner)"),
            ("id!(", f"{DERIVE}\npub struct Owner(Ino, u32, u32);\nid!("),
        )
        self.allowed(
            ("// none", f"{DERIVE}\npub enum Command {{\n    Stop,\n}}"),
            ("Command>),", "Command>),\n    Legacy(legacy::Command),"),
        )


class Protobuf(Planting):
    kind = protobuf.PROTO
    files: ClassVar = {
        "dataplane/proto/proto/v1/master.proto": """
            syntax = "proto3";
            package forebay.v1;
            service Raft {
              rpc Hello(Call) returns (stream Call);
            }
            message Call { bool is_first = 7; }
            message PendingFile { repeated Greeting greetings = 8; }
            message Greeting {
              // Who; and to whom.
              uint64 from = 1;
              uint64 to = 2;
              oneof what { string token = 3; }
              enum Role { VOTER = 0; LEARNER = 1; }
              Role role = 9;
            }
        """
    }

    def test_breaks(self):
        self.caught("Greeting to had the number 2 and has 4", ("to = 2", "to = 4"))
        self.caught("from had the number 1 and has 2", ("m = 1", "m = 2"), ("to = 2", "to = 1"))
        self.caught("to with the number 2 is missing", ("uint64 to = 2", "reserved 2"))
        self.caught("2 was uint64 and is sint64", ("uint64 to", "sint64 to"))
        self.caught("and is repeated uint64", ("uint64 to", "repeated uint64 to"))
        self.caught("was oneof string", ("oneof what { string token = 3; }", "string token = 3;"))
        self.caught("Greeting.Role LEARNER had the number 1", ("LEARNER = 1", "LEARNER = 2"))

    def test_compatible_changes(self):
        self.allowed(("from =", "sender ="), ("to = 2;", "to = 2; map<string, bytes> more = 4;"))
        self.allowed(("LEARNER = 1;", "LEARNER = 1; WITNESS = 2;"))
        self.allowed(("Hello", "Greet"), ("bool is_first = 7", "reserved 7"))


class Tags(Planting):
    kind = constants.TAG
    files: ClassVar = {
        constants.TAGS["metadata"]: "const INODE: u8 = 0x10;\nconst EDGE: u8 = 0x11;",
        constants.TAGS["journal"]: "const ENTRY: u8 = b'e';",
        constants.ERROR_CODES: "codes! {\n    Busy = 2,\n}",
    }

    def test_changes(self):
        self.caught("metadata EDGE had the number 0x11 and has 0x12", ("0x11", "0x12"))
        self.caught(
            "journal ENTRY with the number b'e' is missing", ("ENTRY: u8 = b'e'", "X: u8 = 1")
        )
        self.caught("error-code Busy had the number 2 and has 3", ("= 2", "= 3"))
        self.allowed(("ENTRY", "ROW"), ("0x11;", "0x11;\nconst PIN: u8 = 0x12;"))
