"""The machines of a run: their sandbox, network, disks and members."""
