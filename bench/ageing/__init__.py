"""The cost of full segments, abandoned groups, expired producers and deleted topics. bench/ageing.sh runs it."""
