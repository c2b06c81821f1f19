"""The clients of jepsen/neighbour: a generated neighbour, and the quiet users of locks beside it."""
