"""The test of client/docs/contract.md. README.md has the map."""
