coord_test(admission_test SOURCES pools_test.cc scheduler_test.cc write_window_test.cc
           DEPS service_admission LABELS unit property)
