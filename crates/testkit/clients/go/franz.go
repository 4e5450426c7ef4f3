package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type withFranz struct{ arguments }

func (a withFranz) produce() {
	client, err := kgo.NewClient(a.options()...)
	check(err)
	defer client.Close()
	for count := 0; a.running(); time.Sleep(pace) {
		var records []*kgo.Record
		for partition := int32(0); partition < partitions; partition++ {
			records = append(records, &kgo.Record{Topic: a.topic, Partition: partition, Value: []byte(strconv.Itoa(count))})
			count++
		}
		check(client.ProduceSync(context.Background(), records...).FirstErr())
		fmt.Println(count)
	}
}

func (a withFranz) consume() {
	client, err := kgo.NewClient(a.memberOptions()...)
	check(err)
	defer client.Close()
	for a.running() {
		for _, record := range poll(client.PollFetches) {
			fmt.Println(string(record.Value))
		}
	}
}

func (a withFranz) copy() {
	session, err := kgo.NewGroupTransactSession(append(a.memberOptions(), kgo.TransactionalID(a.group))...)
	check(err)
	defer session.Close()
	for transactions := 0; a.running(); {
		var copies []*kgo.Record
		for _, record := range poll(session.PollFetches) {
			copies = append(copies, &kgo.Record{Topic: a.topic + "-copy", Partition: record.Partition, Value: record.Value})
		}
		if len(copies) == 0 {
			continue
		}
		check(session.Begin())
		check(session.ProduceSync(context.Background(), copies...).FirstErr())
		// After an abort the session reads the same records again.
		_, err := session.End(context.Background(), transactions%3 != 0)
		check(err)
		transactions++
	}
}

func (a withFranz) write() {
	compressions := []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	}
	for number, codec := range codecs {
		client, err := kgo.NewClient(append(a.options(), kgo.ProducerBatchCompression(compressions[number]))...)
		check(err)
		var records []*kgo.Record
		for at := 0; at < sampleRecords; at++ {
			record := kgo.KeyStringRecord(a.sample(codec, at))
			record.Topic, record.Headers = a.topic, []kgo.RecordHeader{{Key: "codec", Value: []byte(codec)}}
			records = append(records, record)
		}
		check(client.ProduceSync(context.Background(), records...).FirstErr())
		client.Close()
	}
}

func (a withFranz) read() {
	a.upToEnd(func(record *kgo.Record) {
		show(record.Offset, record.Key, []byte(record.Headers[0].Key), record.Headers[0].Value, record.Value)
	})
}

func (a withFranz) codecs() {
	a.upToEnd(func(record *kgo.Record) { fmt.Println(string(record.Key), codecs[record.Attrs.CompressionType()]) })
}

func (a withFranz) upToEnd(visit func(*kgo.Record)) {
	client, err := kgo.NewClient(append(a.options(), kgo.ConsumeTopics(a.topic))...)
	check(err)
	defer client.Close()
	for {
		for _, record := range poll(client.PollFetches) {
			visit(record)
			if string(record.Key) == "end" {
				return
			}
		}
	}
}

func (a withFranz) options() []kgo.Opt {
	return append(readLogin().franzOptions(),
		kgo.SeedBrokers(a.brokers...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)),
		// By default each failover would take the test 5 seconds longer.
		kgo.MetadataMinAge(pace),
		kgo.FetchMaxWait(5*pace),
	)
}

// dialRetryably reports a refused connection as a closed one, which franz-go retries. Otherwise it gives up a request to
// a coordinator if it asks a dead node for that coordinator twice in a row, once as a seed and once as a broker. A
// member then joins again and repeats what it has not committed, and a transaction fails.
func dialRetryably(ctx context.Context, network, address string) (net.Conn, error) {
	connection, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, network, address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		// Still an error of dialling, so that the dead coordinator is forgotten.
		return nil, &net.OpError{Op: "dial", Net: network, Err: fmt.Errorf("%s refused: %w", address, net.ErrClosed)}
	}
	return connection, err
}

func (a withFranz) memberOptions() []kgo.Opt {
	options := append(a.options(),
		kgo.ConsumerGroup(a.group), kgo.ConsumeTopics(a.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if a.protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	return options
}

func poll(fetch func(context.Context) kgo.Fetches) []*kgo.Record {
	ctx, cancel := context.WithTimeout(context.Background(), pace)
	defer cancel()
	return fetch(ctx).Records()
}
