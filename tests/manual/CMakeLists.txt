# Runs the commands and examples of the README and the manuals: see `run --help`.
set(run ${CMAKE_CURRENT_SOURCE_DIR}/run)
file(GLOB page_files CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/README.md ${PROJECT_SOURCE_DIR}/*/docs/*.md)

add_custom_command(
  OUTPUT examples.cc
  COMMAND ${run} generate ${CMAKE_CURRENT_BINARY_DIR}/examples.cc
  DEPENDS ${run} pages.py tours.py ${page_files}
  VERBATIM)
add_executable(manual-examples ${CMAKE_CURRENT_BINARY_DIR}/examples.cc)
set_target_properties(manual-examples PROPERTIES UNITY_BUILD OFF)
target_link_libraries(manual-examples PRIVATE coord)
target_compile_options(manual-examples PRIVATE -O0)
set_target_properties(manual-examples PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)  # as a user compiles them

coord_python_test(Manual.Readme_RunsFromTopToBottom run readme)
coord_python_test(Manual.Tutorial_ShowsWhatThePageSays run tutorial TIMING)
coord_python_test(Manual.ProductionPage_RunsAsPrinted run commands production)
coord_python_test(Manual.CurlEtcdctlAndZooKeepersClients_UseALoginFile run commands other-clients)
coord_python_test(Manual.Console_OpensOverTls run commands console)
coord_python_test(Manual.PrometheusJob_ScrapesWithALoginFile run commands prometheus)
coord_python_test(Manual.Certificates_AreReplaced_BeforeAndAfterTheyExpire run commands certificates)
coord_python_test(Manual.OpenCluster_MovesToTlsAndUsers run commands move-to-tls)
coord_python_test(Manual.OperatorsCommands_Work run commands operating)
coord_python_test(Manual.PagesOnTrouble_ShowWhatTheFaultsCause run commands trouble)
coord_python_test(Manual.LostLockPage_ShowsEachCause run commands lost-lock)
coord_python_test(Manual.MembersByHand_AreChangedAndRebuilt run commands by-hand)
coord_python_test(Manual.Members_ChangeAddresses_SinglyOrAllAtOnce run commands addresses)
coord_python_test(Manual.Cluster_MovesToNewMachines run commands moving)
coord_python_test(Manual.ClusterOfOne_Grows_AndRestartsAsAWhole run commands growing)
coord_python_test(Manual.EtcdAndZooKeeperPages_Work run commands protocols)
coord_python_test(Manual.TwoSites_SurviveTheLossOfTheFirst run commands regions)
coord_python_test(Manual.UsersTeamsAndReference_RunAsPrinted run commands secured)
coord_python_test(Manual.SecuredCluster_ReplacesADisk_AndIsRestored run commands restore)
coord_python_test(Manual.TrialRestore_LeavesProductionAlone run commands trial-restore)
coord_python_test(Manual.BackupPage_RunsAsPrinted run commands backups)
coord_python_test(Manual.DiskSpaceOfAKey_FollowsTheRule run commands sizing)
coord_python_test(Manual.LostPassword_IsReplacedWithoutTls run commands lost-password)
coord_python_test(Manual.ClientManualCommands_Work run commands coordctl)
coord_python_test(Manual.HttpPageCommands_Work run commands http)
coord_python_test(Manual.CppExamples_Work run examples)
coord_python_test(Manual.HttpExamples_Work run http-examples)
coord_python_test(Manual.SettingsErrorCodesAndFlags_MatchTheProduct run reference FIRST_TIER)
