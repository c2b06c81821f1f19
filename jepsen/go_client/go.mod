module jepsen

go 1.19

require coord v0.0.0

replace coord => ../../client/go
