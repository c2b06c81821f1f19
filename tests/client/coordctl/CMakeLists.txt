coord_test(coordctl_text_test
           SOURCES arguments_test.cc console_test.cc input_test.cc json_test.cc text_test.cc
                   txn_parser_test.cc
           DEPS coordctl_text LABELS unit)
coord_test(coordctl_child_test SOURCES child_test.cc DEPS coordctl_child LABELS threads)

# These tests run the programs, so the programs must be built first.
if(TARGET coordctl AND TARGET coordd)
  coord_test(coordctl_test SOURCES coordctl_test.cc DEPS integration_support LABELS integration)
  add_dependencies(coordctl_test coordctl coordd)
  coord_test(coordctl_locks_test SOURCES locks_test.cc DEPS integration_support LABELS integration)
  add_dependencies(coordctl_locks_test coordctl coordd)
  coord_test(coordctl_mistakes_test SOURCES mistakes_test.cc DEPS integration_support
             LABELS integration)
  add_dependencies(coordctl_mistakes_test coordctl coordd)
  coord_test(coordctl_shell_test SOURCES security_test.cc transfer_test.cc
             DEPS integration_support OpenSSL::Crypto LABELS integration)
  add_dependencies(coordctl_shell_test coordctl coordd)
  coord_test(coordctl_degraded_test SOURCES degraded_test.cc DEPS integration_support integration_load
             LABELS integration)
  add_dependencies(coordctl_degraded_test coordctl coordd)
endif()
if(TARGET coordctl)
  coord_test(coordctl_member_add_test SOURCES member_add_test.cc
             DEPS client_test_support integration_support LABELS threads)
  add_dependencies(coordctl_member_add_test coordctl)
  coord_test(coordctl_reports_test SOURCES reports_test.cc
             DEPS client_test_support integration_support LABELS threads)
  add_dependencies(coordctl_reports_test coordctl)
endif()
