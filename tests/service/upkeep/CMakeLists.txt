coord_test(upkeep_test SOURCES lease_keeper_test.cc lease_property_test.cc lease_renewals_test.cc
           DEPS service_upkeep test_state LABELS unit property)
