"""The notifications that stores and programs post to the webhook for events."""

from interfaces.documents import Documents
from interfaces.facts import Facts, Kind, widened
from interfaces.syntax import rust_items
from interfaces.tree import Tree

# A file, or a folder.
MODULE = "dataplane/ufs/src/events/notification"


def extract(tree: Tree) -> Facts:
    return Documents(rust_items(tree, MODULE, "struct_item")).shape("body", "Notification")


WEBHOOK = Kind("webhook", extract, widened, "restore it")
