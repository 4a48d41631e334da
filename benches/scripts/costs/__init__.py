"""The parts of `benches/scripts/commands`."""
