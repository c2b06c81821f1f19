"""The slow parts of a life, which can be switched off by name."""

SWITCHES = {
    "unequal-disks": "in some lives one member has a smaller disk, which the data outgrows at times",
    "mistakes": "an operator removes, cuts off or replaces files and directories, and undoes it",
}
