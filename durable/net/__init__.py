"""Between processes: `transports` carry bytes, and `rpc` carries requests."""
