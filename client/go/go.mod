module coord.example/coord.git/client/go

go 1.19
