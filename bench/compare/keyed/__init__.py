"""The keyed workload beside the machine's limit. bench/keyed.sh runs this package."""
