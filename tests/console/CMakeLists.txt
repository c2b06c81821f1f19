coord_python_test(Console.Views_WorkInABrowser console_test.py)
set_tests_properties(Console.Views_WorkInABrowser PROPERTIES LABELS "integration;slow;slow-browser" PROCESSORS 4
                     TIMEOUT 900)
coord_python_test(Console.Sources_AreUnder212KiB sources_test.py size FIRST_TIER)
coord_python_test(Console.Sources_PassTheTypeCheck sources_test.py types FIRST_TIER)
set_tests_properties(Console.Sources_AreUnder212KiB Console.Sources_PassTheTypeCheck PROPERTIES LABELS lint)
