"""Mirror links between Ottla clusters."""
