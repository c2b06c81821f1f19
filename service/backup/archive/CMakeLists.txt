coord_library(service_archive
  SOURCES contents.cc format.cc key_history.cc replay.cc times.cc upkeep.cc writer.cc
  DEPS service_backup)
