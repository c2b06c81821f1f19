coord_tests_run(coordd coordctl)

# Needs root, debootstrap and a Debian mirror. If one is missing, the test reports it and is skipped.
add_test(NAME Packages_Work_WhenInstalledIntoABareSystem
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run)
set_tests_properties(Packages_Work_WhenInstalledIntoABareSystem PROPERTIES
                     LABELS "package;slow;slow-packages" RUN_SERIAL TRUE TIMEOUT 3600 SKIP_RETURN_CODE 77)

add_test(NAME Completion_OffersCommandsFlagsAndValues
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/completion $<TARGET_FILE:coordctl>)
set_tests_properties(Completion_OffersCommandsFlagsAndValues PROPERTIES LABELS package)

add_test(NAME CMakeInstall_PutsFilesWhereTheManualSays
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/install ${PROJECT_BINARY_DIR})
# Serial, because it writes the same unit file in the build directory as packaging does.
set_tests_properties(CMakeInstall_PutsFilesWhereTheManualSays PROPERTIES
                     LABELS "package;slow" RUN_SERIAL TRUE)

add_test(NAME Setup_NamesWhatIsMissing_WithoutApt COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/no_apt)
set_tests_properties(Setup_NamesWhatIsMissing_WithoutApt PROPERTIES LABELS package)
