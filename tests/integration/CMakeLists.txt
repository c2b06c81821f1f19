# Real processes on loopback.
coord_test_library(integration_load SOURCES stall_monitor.cc write_load.cc
                   DEPS test_support coord)

add_executable(cas_counter cas_counter.cc)
target_link_libraries(cas_counter PRIVATE coord)
coord_optimize_little(cas_counter)

add_library(slow_disk MODULE disk/slow_disk.cc)
set_target_properties(slow_disk PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY
                                                     "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")

coord_test(integration_test
           SOURCES membership/availability_test.cc disk/backup_test.cc load/busy_poll_test.cc
                   disk/disks_test.cc exactly_once_test.cc disk/full_disk_test.cc security/hostile_test.cc
                   membership/identity_test.cc load/large_requests_test.cc load/limits_test.cc lock_test.cc
                   membership/membership_test.cc membership/partition_test.cc disk/slow_disk_test.cc
                   services_test.cc membership/start_test.cc disk/upgrade_test.cc
           DEPS integration_load LABELS integration slow
           ALONE ^Hostile.TwentyThousand ^Hostile.AValidExchange
           TIMING ^BusyPoll ^LargeRequests ^SlowDisk Partition Membership.*Writes WithinASecond
                  HolderKeepsItsLock)
add_dependencies(integration_test coordd coordctl coord-bench cas_counter slow_disk)
target_compile_definitions(integration_test PRIVATE
                           COORD_MIGRATION_DATA="${CMAKE_SOURCE_DIR}/tests/service/migration")

coord_python_test(Restart.LosesNoWrite membership/restart_test.py FIRST_TIER)
coord_python_test(Links.MayBeSlowOrMove membership/links_test.py)
coord_python_test(Links.LeaveAReusedAddressAlone membership/reused_address_test.py)
coord_python_test(Ports.BeyondLoopback_NeedTlsOrConsent security/ports_test.py)
coord_python_test(NamedFiles.AreFoundAndChecked security/named_files_test.py FIRST_TIER)
coord_python_test(ClusterFile.LimitsWhoCountsAsAMember security/listed_test.py)
coord_python_test(Tls.WorksWithRealMembers security/tls_test.py)
coord_python_test(Tls.RefusesWrongCertificates security/tls_test.py FIRST_TIER)
foreach(case Logins Protocols TokenEnds CertificateEnds Holders)
  coord_python_test(Identities.${case} security/identities_test.py ${case})
endforeach()
foreach(case FromInit WhileOff Procedures CatchingUp)
  coord_python_test(Strangers.${case} security/strangers_test.py ${case})
endforeach()
coord_python_test(Nodes.AreHiddenFromOtherProtocols security/nodes_test.py FIRST_TIER)
coord_python_test(Issuers.AreStoredInTheCluster security/issuers_test.py StoredKeys FIRST_TIER)
coord_python_test(Issuers.NeedTheLevel security/issuers_test.py StoredKeys)
coord_python_test(Issuers.MayLagAtOneMember security/issuers_test.py LaggingFile TIMING)
coord_python_test(Grpc.WithstandsBadClients load/grpc_test.py)
coord_python_test(Memory.IsBoundedWithSlowClients load/memory_test.py)
coord_python_test(Pools.AreShared load/pools_test.py FIRST_TIER)
coord_python_test(Renewals.PassAMemberThatLags load/neighbours_test.py LaggingMember)
coord_python_test(Renewals.PassTheLimitOnConnections load/neighbours_test.py FullMember FullMemberWithUsers)
coord_python_test(Renewals.OfRealClientsPassThatLimit load/neighbours_test.py FullCluster TIMING)
coord_python_test(Renewals.GoOnWhileRequestsWait load/neighbours_test.py WaitingRequests)
coord_python_test(Releases.PassTheLimitOnRates load/neighbours_test.py LimitedRate)
coord_python_test(LargeWrites.TakeTurnsByUser load/neighbours_test.py LargeWrites)
coord_python_test(AddressSpace.MayBeSmall disk/address_space_test.py)
coord_python_test(Overload.DropsNoHealthyClient load/overload_test.py TIMING)
coord_python_test(LeaseTime.IsClusterTime lease_time_test.py)
coord_python_test(LeaseTime.OutlivesARestart lease_time_test.py FIRST_TIER)
coord_python_test(Damage.RefusedStartChangesNothing disk/damage_test.py Start)
coord_python_test(Directory.IsPrivate disk/modes_test.py FIRST_TIER)
coord_python_test(Directory.IsPrivateAmongOtherUsers disk/modes_test.py)
coord_python_test(Damage.IsFoundByTheScrub disk/damage_test.py Scrub)
coord_python_test(Damage.LeavesTheRestRecoverable disk/damage_test.py Recover)
coord_python_test(StalledDisks.CostLocksOnlyIfTheLoopBlocks disk/stall_test.py TIMING)
coord_python_test(Drain.MovesLeadershipAndClients membership/drain_test.py)
coord_python_test(Drain.StopsInTime membership/drain_test.py TIMING)
coord_python_test(Events.ExplainLeaderChanges membership/events_test.py)
coord_python_test(Settings.ChangeLive load/settings_test.py)
coord_python_test(Settings.AreCheckedAndKept load/settings_test.py FIRST_TIER)
coord_python_test(Upgrade.RaisesTheLevelByItself membership/upgrade_test.py FIRST_TIER)
coord_python_test(Jobs.AreRemembered job_memory_test.py)
coord_python_test(Shards.ThatDoNotRunAreSeenAndMove failing_shards_test.py)
coord_python_test(Keys.KeepTheirExpiryAndComeBack keys_test.py FIRST_TIER)
coord_python_test(Listings.MatchAModel listing_test.py FIRST_TIER)
coord_python_test(Activity.ShowsWhoCausesTheLoad load/activity_test.py)
add_library(failing_disk MODULE disk/failing_disk.cc)
set_target_properties(failing_disk PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY
                                                        "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
coord_tests_run(failing_disk)
foreach(case Follower Rebuild ClusterFile RefusedRebuild Majority Deletes Quota MetaPage Backup ShortWrites)
  coord_python_test(Space.${case}_HasAWayOut disk/space_test.py -k test_${case}_)
endforeach()
# A starved member has no spare log segment yet. It then answers noQuorum, and only its log names the inodes.
coord_python_test(Space.Inodes_HasAWayOut disk/space_test.py -k test_Inodes_ TIMING)
coord_tests_run(jepsen-client contract-driver)
coord_python_test(RollingRestart.FailsNoCall rolling_restart --rounds 1 --clients coord,http,python TIMING)
coord_python_test(RollingRestart.FailsNoCallInGo rolling_restart --rounds 1 --clients go)
coord_python_test(RollingRestart.FailsNoCallOfEtcdsClients rolling_restart --rounds 1 --clients etcd)
coord_python_test(Accounts.NeedNoOperator security/accounts_test.py)
coord_python_test(Accounts.AreCreatedAndEnforced security/accounts_test.py FIRST_TIER)
coord_python_test(Backups.NeedNoOperator disk/backups_test.py)
coord_python_test(Backups.KeepTheNewestIntactFiles disk/backups_test.py FIRST_TIER)
coord_python_test(Archive.ReplaysAnyMoment disk/archive_test.py FIRST_TIER)
coord_python_test(Archive.OutlastsFaults disk/archive_test.py)
coord_python_test(Archive.LacksUnderTwoSeconds disk/archive_test.py TIMING)
foreach(case Size EmptiedVolumes StoppedMember ListOfOnlyNewNames Rebuild Addresses LostCluster NoDeadline
             ClusterOfInitialCluster Learners Roles LearnerByHand)
  coord_python_test(ClusterFile.${case}_UnderLoad membership/cluster_file_test.py -k test_${case}_)
endforeach()
foreach(case Late Undo Place)
  coord_python_test(Directory.${case}_LosesNothing disk/directory_test.py -k test_${case}_)
endforeach()
