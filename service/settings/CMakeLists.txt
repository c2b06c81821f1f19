find_package(CLI11 REQUIRED)

# coordctl init reads the cluster file with it too.
coord_library(service_settings_file SOURCES settings_file.cc DEPS raft_base)

coord_library(service_settings
  SOURCES addresses.cc cluster_file.cc cluster_settings.cc config.cc ignored_settings.cc
          initial_cluster.cc resource_limits.cc settings.cc
  DEPS service_settings_file service_api service_backup service_directory service_etcd CLI11::CLI11
       spdlog::spdlog)
target_compile_definitions(service_settings PRIVATE COORD_VERSION="${PROJECT_VERSION}")
