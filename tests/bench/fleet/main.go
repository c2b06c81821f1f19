// The fleet's driver for Coord's Go client or, with the build tag etcd, for etcd's. clients.py
// describes its input and output.
package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"
)

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		report := func(event string) { fmt.Println(words[0], event) }
		go func() { report(fmt.Sprintf("lost %q", claim(words[1], words[2], report))) }()
	}
}
