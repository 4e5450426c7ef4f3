// Command client is franz-go or sarama, as its first argument says, in the roles that ../README.md describes.
package main

import (
	"fmt"
	"log"
	"os"
	"strings"
	"time"
)

const (
	partitions    = 3
	pace          = 100 * time.Millisecond
	sampleRecords = 8
)

// In the order of their numbers in a record batch.
var codecs = []string{"none", "gzip", "snappy", "lz4", "zstd"}

type arguments struct {
	brokers                            []string
	role, topic, group, protocol, stop string
}

func main() {
	a := arguments{strings.Split(os.Args[2], ","), os.Args[3], os.Args[4], os.Args[5], os.Args[6], os.Args[7]}
	f, s := withFranz{a}, withSarama{a}
	roles := map[string]map[string]func(){
		"franz-go": {"produce": f.produce, "consume": f.consume, "copy": f.copy, "write": f.write, "read": f.read, "codecs": f.codecs, "work": a.work},
		"sarama":   {"produce": s.produce, "consume": s.consume, "copy": s.copy, "write": s.write, "read": s.read},
	}
	roles[os.Args[1]][a.role]()
}

func (a arguments) running() bool {
	_, err := os.Stat(a.stop)
	return err != nil
}

// sample is a record of the role `write`.
func (a arguments) sample(codec string, at int) (key, value string) {
	return fmt.Sprintf("%s-%s-%d", a.group, codec, at%4), strings.Repeat(fmt.Sprint(at, ","), 12_000)
}

// show prints a record for the role `read`.
func show(offset int64, key, headerName, headerValue, value []byte) {
	if value == nil {
		value = []byte("NULL")
	}
	fmt.Printf("%d %s %s=%s %s\n", offset, key, headerName, headerValue, value)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
