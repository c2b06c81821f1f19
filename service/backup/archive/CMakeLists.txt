coord_library(service_archive
  SOURCES contents.cc format.cc replay.cc upkeep.cc writer.cc
  DEPS service_backup)
