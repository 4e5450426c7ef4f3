package main

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

// work is a member of a share group.
func (a arguments) work() {
	var failed atomic.Bool
	onResults := func(_ *kgo.Client, results kgo.ShareAckResults) {
		for _, result := range results {
			if result.Err != nil {
				failed.Store(true)
			}
		}
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(a.brokers...), kgo.ShareGroup(a.group), kgo.ConsumeTopics(a.topic),
		kgo.FetchMaxWait(5*pace), kgo.ShareAckCallback(onResults))
	check(err)
	defer client.Close()
	for a.running() {
		poll, cancel := context.WithTimeout(context.Background(), pace)
		records := client.PollFetches(poll).Records()
		cancel()
		for _, record := range records {
			switch strings.Split(string(record.Value), "-")[0] {
			case "release":
				record.Ack(kgo.AckRelease)
			case "reject":
				record.Ack(kgo.AckReject)
			case "renew":
				record.Ack(kgo.AckRenew)
				check(client.FlushAcks(context.Background()))
				fallthrough
			default:
				record.Ack(kgo.AckAccept)
			}
		}
		check(client.FlushAcks(context.Background()))
		outcome := map[bool]string{false: "confirmed", true: "unconfirmed"}[failed.Swap(false)]
		for _, record := range records {
			fmt.Println(string(record.Value), record.DeliveryCount(), outcome)
		}
	}
}
