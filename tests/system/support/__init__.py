"""What the system tests share: the launcher of nodes, waiting, raw requests and segment files."""
