"""The test of client/CONTRACT.md. README.md has the map."""
