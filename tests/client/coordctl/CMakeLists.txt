coord_test(coordctl_test
           SOURCES arguments_test.cc console_test.cc input_test.cc json_test.cc text_test.cc
                   rights_test.cc txn_parser_test.cc
           DEPS coordctl_rights coordctl_text LABELS unit)

coord_test(coordctl_threads_test SOURCES child_test.cc member_add_test.cc reports_test.cc
           DEPS coordctl_child client_test_support test_support LABELS threads
           SLOW Add_Continues_
           TIMING Child.Deadline_ Child.Grace_ WhenTheDeadlineIsExtended Outcome_IsNotApplied
                  UnansweredAdd Unapplied MemberAdd.*_Succeeds_ HasAnUnknownOutcome FailedRollback
                  WhileAddingALearner NeverAdded)
add_dependencies(coordctl_threads_test coordctl)

coord_test(coordctl_integration_test
           SOURCES backup_files_test.cc coordctl_test.cc degraded_test.cc locks_test.cc mistakes_test.cc
                   descendants_test.cc groups_test.cc guards_test.cc jobs_test.cc security_test.cc transfer_test.cc
           DEPS integration_load OpenSSL::Crypto LABELS integration
           SLOW ThatItCannotSignal ^DegradedCluster ^StrictHealth ^MistakesWithThreeMembers HasNoCommandLeft
                TerminatedCommand_ InterruptedStandby_ ElectAgain_ AfterARotation HungCommand_ OuterExpiry_
           # coordctl allows a second or less for a hint, a logout or the leader, whatever --timeout is.
           TIMING BadKeysAndValues WatchOfAPrefix GetsATokenThatEndsWithIt WhenNoMemberRuns
                  PeerPortAsEndpoint HandOver_ CommandPastItsMaxTime_ Jobs.Grace_ LongGrace_ IsolatedEndpoint_)
add_dependencies(coordctl_integration_test coordctl coordd)

coord_python_test(Init.WritesAndRenewsItsFiles init_test.py FIRST_TIER)
coord_python_test(LoginFiles.AreAllThatCoordctlNeeds login_file_test.py FIRST_TIER)
coord_python_test(LoginFiles.ServeAGrowingClusterAndANewCa login_file_test.py)
coord_python_test(Commands.RefuseOrMerge_InsteadOfDoingSomethingElse refusals_test.py FIRST_TIER)
coord_python_test(Records.AreAlikeInCoordctlAndHttp records_test.py FIRST_TIER)
coord_python_test(AuthApply.MakesTheClusterMatch apply_test.py FIRST_TIER)
coord_python_test(AuthApply.TakesAThousandTeamsAndAKill apply_test.py)
