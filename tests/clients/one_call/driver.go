// The driver for Go. __init__.py describes its input and output.
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"strings"

	coord "coord.example/coord.git/client/go"
)

func get(line string) error {
	for _, word := range strings.Fields(line) {
		name, digits, _ := strings.Cut(word, "=")
		value, _ := hex.DecodeString(digits)
		os.Setenv("COORDCTL_"+name, string(value))
		defer os.Unsetenv("COORDCTL_" + name)
	}
	client, err := coord.New(coord.Config{})
	if err == nil {
		defer client.Close()
		_, err = client.Get(context.Background(), "k")
	}
	return err
}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := get(lines.Text()); err != nil {
			fmt.Println(strings.Join(strings.Fields(err.Error()), " "))
		} else {
			fmt.Println("ok")
		}
	}
}
