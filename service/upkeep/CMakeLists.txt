coord_library(service_upkeep
  SOURCES compactor.cc delete_finisher.cc lease_deadlines.cc lease_keeper.cc
          lease_renewals.cc lock_waiters.cc lost_holds.cc
  DEPS service_admission service_health absl::flat_hash_map)
