coord_python_test(Console.Views_WorkInABrowser console_test.py)
coord_python_test(Console.Sources_AreUnder200KiB sources_test.py size)
coord_python_test(Console.Sources_PassTheTypeCheck sources_test.py types)
set_tests_properties(Console.Sources_AreUnder200KiB Console.Sources_PassTheTypeCheck
                     PROPERTIES LABELS lint RUN_SERIAL FALSE)
