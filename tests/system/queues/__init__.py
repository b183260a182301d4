"""Share groups, streams groups and lag, with stock clients."""
