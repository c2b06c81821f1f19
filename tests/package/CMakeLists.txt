# Needs root, debootstrap and a Debian mirror. If one is missing, the test reports it and is skipped.
add_test(NAME Packages_Work_WhenInstalledIntoABareSystem
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run)
set_tests_properties(Packages_Work_WhenInstalledIntoABareSystem PROPERTIES
                     LABELS package RUN_SERIAL TRUE TIMEOUT 3600 SKIP_RETURN_CODE 77)

add_test(NAME Completion_OffersCommandsFlagsAndValues
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/completion $<TARGET_FILE:coordctl>)
set_tests_properties(Completion_OffersCommandsFlagsAndValues PROPERTIES LABELS package)
