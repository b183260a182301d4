"""`bench/kafka-tools.sh`: Kafka's own performance tools against one node of each system. See docs/internals/benchmarking.md."""
