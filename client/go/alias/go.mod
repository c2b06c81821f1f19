// Lets the client's tests import it as "coord", through ../go.work.
//
// No file of the client may import the module's real path. `go mod tidy` also reads the tests of
// dependencies, so in a program with `replace coord => ...` it would try to download that path.
// In other programs it ignores "coord", which looks like a package of the standard library.
module alias

go 1.19

require coord v0.0.0

replace coord => ../
