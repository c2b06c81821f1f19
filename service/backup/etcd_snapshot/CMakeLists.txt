# Apart from service_etcd, so that coordctl needs neither the server nor libprotobuf.
coord_library(service_etcd_snapshot
  SOURCES accounts.cc page_reader.cc page_writer.cc reader.cc writer.cc
  DEPS service_backup_reading OpenSSL::Crypto PkgConfig::XCRYPT)
