"""What deployments do to a node: start scripts, second starts, probes and renewals."""
