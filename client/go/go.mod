module coord

go 1.19
