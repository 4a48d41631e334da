"""The parts of `benches/commands`."""
