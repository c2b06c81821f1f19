"""The judges, which read histories and report violations."""
