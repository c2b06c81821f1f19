"""The parts of a life that can be switched off by name, to get past a known fault."""

SWITCHES = {
    "large-state": "live data grows to a third of the disk, and only the members limit the history",
    "lease-time": "an outage does not count against a lease, and a restart does not give it more time",
    "blank-members": "members are started on emptied disks before they are rebuilt or restored",
    "second-restore": "a cluster is restored more than once",
    "unequal-disks": "in some lives one member has a smaller disk, which the data outgrows at times",
    "mistakes": "an operator removes, cuts off or replaces files and directories, and undoes it",
}
