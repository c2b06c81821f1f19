# With this seed, three members meet each kind of event once, except the slow ones that are switched off.
coord_python_test(Ageing.ShortLife_MatchesTheModel run --seed 53 --steps 15 --off mistakes,unequal-disks
                  --output ${CMAKE_BINARY_DIR}/ageing)
coord_python_test(Ageing.Checks_NoticeWhatIsWrong checks_test.py)
