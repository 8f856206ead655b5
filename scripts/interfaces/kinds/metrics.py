"""Names, types and labels of metrics."""

from references.metrics import SECTIONS, Metric, registered, scrape

from interfaces.facts import Facts, Kind, unchanged
from interfaces.tree import Tree


def extract(tree: Tree) -> Facts:
    # The sources add the metrics that have no sample yet.
    facts: Facts = {}
    for section in SECTIONS:
        facts |= described(registered(section, tree.rust))
    for served in scrape(tree.programs).values():
        facts |= described(served)
    return facts


def described(metrics: dict[str, Metric]) -> Facts:
    facts = {name: metric.type for name, metric in metrics.items()}
    for name, metric in metrics.items():
        facts |= {f"{name} label {label}": "" for label in metric.labels}
    return facts


METRIC = Kind("metric", extract, unchanged, "register it as before, beside any new one")
