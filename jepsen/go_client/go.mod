module jepsen

go 1.19

require coord.example/coord.git/client/go v0.0.0

replace coord.example/coord.git/client/go => ../../client/go
