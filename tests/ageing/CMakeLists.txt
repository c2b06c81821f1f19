# With this seed, three members meet each kind of event once, except the slow ones that are switched off.
coord_python_test(Ageing.ShortLife_MatchesTheModel run --seed 53 --steps 15 --off mistakes,unequal-disks
                  --output ${CMAKE_BINARY_DIR}/ageing)
coord_python_test(Ageing.Checks_NoticeWhatIsWrong checks_test.py)
# Version 0.3 erases data in this life.
coord_python_test(Ageing.UndoneMistake_LosesNothing run --seed 3 --steps 1 --events wrong_file_at_start
                  --output ${CMAKE_BINARY_DIR}/ageing-mistake)
