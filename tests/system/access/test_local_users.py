"""Other users of the machine cannot read a node's data."""

from pathlib import Path

from support.cluster import Cluster


def readable_by_others(root: Path) -> list[Path]:
    def is_open(file: Path) -> bool:
        folders = [folder for folder in file.parents if folder.is_relative_to(root) and folder != root]
        return bool(file.stat().st_mode & 0o004) and all(folder.stat().st_mode & 0o001 for folder in folders)

    return [file for file in root.rglob("*") if file.is_file() and file.name.endswith(("0.log", ".journal")) and is_open(file)]


def test_a_start_closes_the_directories_that_an_earlier_release_left_open() -> None:
    with Cluster(brokers=1) as cluster:
        cluster.ottla("topics", "create", "salaries")
        records = cluster.produce("salaries", [(b"ada", b"100")])
        cluster.stop(1, 101)
        assert readable_by_others(cluster.root) == []
        for path in cluster.root.rglob("*"):
            path.chmod(0o755)
        assert len(readable_by_others(cluster.root)) >= 2

        cluster.start(101, 1)
        cluster.wait_until_ready(1)
        assert cluster.read("salaries") == records
        assert readable_by_others(cluster.root) == []
