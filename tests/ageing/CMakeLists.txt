# With this seed, three members meet each kind of event once, except the slow ones that are switched off.
coord_python_test(Ageing.ShortLife_MatchesTheModel run --seed 53 --steps 15 --off mistakes,unequal-disks
                  --output ${CMAKE_BINARY_DIR}/ageing)
coord_python_test(Ageing.Checks_NoticeWhatIsWrong checks_test.py)

add_test(NAME Ageing.PythonFiles_HaveNoFindings
         COMMAND sh -c "mypy --config-file=$MYPYPATH/setup.cfg --cache-dir=/dev/null --scripts-are-modules run *.py && \
                        flake8 --config=$MYPYPATH/setup.cfg run"
         WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(Ageing.PythonFiles_HaveNoFindings PROPERTIES LABELS lint
                     ENVIRONMENT MYPYPATH=${PROJECT_SOURCE_DIR}/jepsen)
