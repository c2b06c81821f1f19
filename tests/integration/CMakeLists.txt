# Real processes on loopback.
coord_test_library(integration_load SOURCES stall_monitor.cc write_load.cc
                   DEPS test_support coord)

add_executable(cas_counter cas_counter.cc)
target_link_libraries(cas_counter PRIVATE coord)
coord_optimize_little(cas_counter)

add_library(slow_disk MODULE slow_disk.cc)
set_target_properties(slow_disk PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY
                                                     "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")

coord_test(integration_test
           SOURCES availability_test.cc backup_test.cc busy_poll_test.cc disks_test.cc
                   exactly_once_test.cc full_disk_test.cc hostile_test.cc identity_test.cc
                   large_requests_test.cc limits_test.cc lock_test.cc membership_test.cc
                   partition_test.cc slow_disk_test.cc services_test.cc start_test.cc upgrade_test.cc
           DEPS integration_load LABELS integration slow
           TIMING ^BusyPoll ^LargeRequests ^SlowDisk Partition Membership.*Writes WithinASecond
                  HolderKeepsItsLock)
add_dependencies(integration_test coordd coordctl coord-bench cas_counter slow_disk)
target_compile_definitions(integration_test PRIVATE
                           COORD_MIGRATION_DATA="${CMAKE_SOURCE_DIR}/tests/service/migration")

coord_python_test(Restart.LosesNoWrite restart_test.py FIRST_TIER)
coord_python_test(Links.MayBeSlowOrMove links_test.py)
coord_python_test(Links.LeaveAReusedAddressAlone reused_address_test.py)
coord_python_test(Tls.WorksWithRealMembers tls_test.py)
coord_python_test(Tls.RefusesWrongCertificates tls_test.py FIRST_TIER)
foreach(case Logins Protocols TokenEnds CertificateEnds Holders)
  coord_python_test(Identities.${case} identities_test.py ${case})
endforeach()
coord_python_test(Issuers.AreStoredInTheCluster issuers_test.py StoredKeys FIRST_TIER)
coord_python_test(Issuers.NeedTheLevel issuers_test.py StoredKeys)
coord_python_test(Issuers.MayLagAtOneMember issuers_test.py LaggingFile TIMING)
coord_python_test(Grpc.WithstandsBadClients grpc_test.py)
coord_python_test(Memory.IsBoundedWithSlowClients memory_test.py)
coord_python_test(Pools.AreShared pools_test.py FIRST_TIER)
coord_python_test(Renewals.PassAMemberThatLags neighbours_test.py LaggingMember)
coord_python_test(Renewals.PassTheLimitOnConnections neighbours_test.py FullMember FullMemberWithUsers)
coord_python_test(Renewals.OfRealClientsPassThatLimit neighbours_test.py FullCluster TIMING)
coord_python_test(LargeWrites.TakeTurnsByUser neighbours_test.py LargeWrites)
coord_python_test(AddressSpace.MayBeSmall address_space_test.py)
coord_python_test(Overload.DropsNoHealthyClient overload_test.py TIMING)
coord_python_test(LeaseTime.IsClusterTime lease_time_test.py)
coord_python_test(LeaseTime.OutlivesARestart lease_time_test.py FIRST_TIER)
coord_python_test(Damage.RefusedStartChangesNothing damage_test.py Start)
coord_python_test(Damage.IsFoundByTheScrub damage_test.py Scrub)
coord_python_test(Damage.LeavesTheRestRecoverable damage_test.py Recover)
coord_python_test(Drain.MovesLeadershipAndClients drain_test.py)
coord_python_test(Drain.StopsInTime drain_test.py TIMING)
coord_python_test(Events.ExplainLeaderChanges events_test.py)
coord_python_test(Settings.ChangeLive settings_test.py)
coord_python_test(Settings.AreCheckedAndKept settings_test.py FIRST_TIER)
coord_python_test(Upgrade.EndsOnlyOnRequest way_back_test.py FIRST_TIER)
coord_python_test(Upgrade.NeedsTheRightAndAllMembers way_back_test.py)
coord_python_test(Jobs.AreRemembered job_memory_test.py)
coord_python_test(Shards.ThatDoNotRunAreSeenAndMove failing_shards_test.py)
coord_python_test(Listings.MatchAModel listing_test.py FIRST_TIER)
coord_python_test(Activity.ShowsWhoCausesTheLoad activity_test.py)
add_library(failing_disk MODULE failing_disk.cc)
set_target_properties(failing_disk PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY
                                                        "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
coord_tests_run(failing_disk)
foreach(case Follower Rebuild ClusterFile RefusedRebuild Majority Deletes Quota MetaPage Backup ShortWrites)
  coord_python_test(Space.${case}_HasAWayOut space_test.py -k test_${case}_)
endforeach()
# A starved member has no spare log segment yet. It then answers noQuorum, and only its log names the inodes.
coord_python_test(Space.Inodes_HasAWayOut space_test.py -k test_Inodes_ TIMING)
coord_tests_run(jepsen-client contract-driver)
coord_python_test(RollingRestart.FailsNoCall rolling_restart --rounds 1 --clients coord,http,python TIMING)
coord_python_test(RollingRestart.FailsNoCallInGo rolling_restart --rounds 1 --clients go)
coord_python_test(RollingRestart.FailsNoCallOfEtcdsClients rolling_restart --rounds 1 --clients etcd)
coord_python_test(Accounts.NeedNoOperator accounts_test.py)
coord_python_test(Accounts.AreCreatedAndEnforced accounts_test.py FIRST_TIER)
coord_python_test(Backups.NeedNoOperator backups_test.py)
coord_python_test(Backups.KeepTheNewestIntactFiles backups_test.py FIRST_TIER)
coord_python_test(Archive.ReplaysAnyMoment archive_test.py FIRST_TIER)
coord_python_test(Archive.OutlastsFaults archive_test.py)
coord_python_test(Archive.LacksUnderTwoSeconds archive_test.py TIMING)
foreach(case Size EmptiedVolumes StoppedMember ListOfOnlyNewNames Rebuild Addresses LostCluster
             ClusterOfInitialCluster Learners Roles LearnerByHand)
  coord_python_test(ClusterFile.${case}_UnderLoad cluster_file_test.py -k test_${case}_)
endforeach()
foreach(case Late Undo Place)
  coord_python_test(Directory.${case}_LosesNothing directory_test.py -k test_${case}_)
endforeach()
