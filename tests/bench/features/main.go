// The driver for Coord's Go client or, with the build tag etcd, for etcd's. drivers.py describes it.
package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
)

var ctx = context.Background()

type batch struct {
	keys     []string
	prefix   string
	revision uint64
	value    []byte
	text     string // the same, as etcd's client takes it
	right    int    // items so far
}

func (b *batch) count(right bool) {
	if right {
		b.right++
	}
}

func (b *batch) check(position int, key string, value []byte) {
	b.count(key == b.keys[position] && bytes.Equal(value, b.value))
}

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.SplitN(lines.Text(), " ", 6)
		b := batch{keys: make([]string, must(strconv.Atoi(words[1]))), prefix: words[3],
			revision: must(strconv.ParseUint(words[4], 10, 64)), value: must(os.ReadFile(words[5]))}
		b.text = string(b.value)
		for number := range b.keys {
			b.keys[number] = b.prefix + strconv.Itoa(100_000+number)
		}
		for left := must(strconv.Atoi(words[2])); left > 0; left-- {
			b.round(words[0])
		}
		fmt.Println(b.right)
	}
}
