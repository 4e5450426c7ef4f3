//go:build !go1.26

package main

import "github.com/twmb/franz-go/pkg/kgo"

// The franz-go in old-go.mod has only the classic protocol.
var consumerProtocol []kgo.Opt

func (arguments) work() {
	panic("share groups need a franz-go that builds only with Go 1.26 or newer")
}
