"""What a cluster can carry when the brokers or their volumes are the limit, and not the client."""
