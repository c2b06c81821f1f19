# Apart from service_zookeeper, so that coordctl does not need the server.
coord_library(service_zookeeper_import
  SOURCES data_files.cc export.cc load.cc log_file.cc snapshot_file.cc source_tree.cc
          to_backup.cc
  DEPS service_backup_reading OpenSSL::Crypto ZLIB::ZLIB)
