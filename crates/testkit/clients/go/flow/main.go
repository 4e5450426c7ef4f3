// Command flow is the benchmark's load with franz-go: several producers write keyed records, and a consumer group reads along.
//
// It prints a result, the number of records, and the bytes of their batches. At full speed the result is MB per second, until the
// last record is consumed. At a fixed rate it is the p99 in ms, from when a record is due until it is consumed.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	producers = 4
	consumers = 2
	// A key holds the time at which its record is due, and a serial number.
	keyBytes = 16
	// Latency does not count during this time.
	lead  = time.Second
	limit = 3 * time.Minute
)

var (
	broker     = flag.String("broker", "", "HOST:PORT")
	topic      = flag.String("topic", "", "an existing topic")
	partitions = flag.Int("partitions", 1, "the topic's partitions")
	seconds    = flag.Int("seconds", 3, "how long records are written")
	valueBytes = flag.Int("bytes", 1024, "the size of a value")
	rate       = flag.Int("rate", 0, "records per second, or 0 for full speed")
	inGroup    = flag.Bool("group", true, "without a group, the consumers divide the partitions themselves")

	origin = time.Now()
)

// A tally is shared by all clients. The sums of the serial numbers show whether each record was consumed once.
type tally struct {
	sent, sentSum, consumed, consumedSum, batchBytes, countsFrom atomic.Int64
	// readers has the number of the consumer, from 1 on, that has read the latest probe of each partition.
	readers []atomic.Int32
	delays  [consumers][]time.Duration
}

// OnProduceBatchWritten adds the header, which franz-go does not count.
func (t *tally) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, batch kgo.ProduceBatchMetrics) {
	t.batchBytes.Add(int64(batch.CompressedBytes) + 61)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(*broker), kgo.DefaultProduceTopic(*topic))...)
	check(err)
	return client
}

// newProducer has the defaults of Kafka's Java client. The producers share the 32 MiB of its buffer.
func newProducer(t *tally) *kgo.Client {
	client := connect(kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerLinger(5*time.Millisecond), kgo.BrokerMaxWriteBytes(1<<20),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(32<<20/producers / *valueBytes), kgo.WithHooks(t))
	check(client.ProduceSync(context.Background(), &kgo.Record{}).FirstErr())
	return client
}

func newConsumer(number int) *kgo.Client {
	end := kgo.NewOffset().AtEnd()
	wait := kgo.FetchMaxWait(500 * time.Millisecond)
	if *inGroup {
		return connect(wait, kgo.ConsumeTopics(*topic), kgo.ConsumerGroup(fmt.Sprint("flow-", os.Getpid())), kgo.ConsumeResetOffset(end),
			kgo.Balancers(kgo.RoundRobinBalancer()), kgo.HeartbeatInterval(300*time.Millisecond))
	}
	own := map[int32]kgo.Offset{}
	for partition := number; partition < *partitions; partition += consumers {
		own[int32(partition)] = end
	}
	return connect(wait, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{*topic: own}))
}

func (t *tally) consume(number int) {
	client := newConsumer(number)
	for {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		now := time.Since(origin)
		var count, sum int64
		fetches.EachRecord(func(record *kgo.Record) {
			if len(record.Key) != keyBytes {
				t.readers[record.Partition].Store(int32(number) + 1)
				return
			}
			count++
			sum += int64(binary.BigEndian.Uint64(record.Key[8:]))
			if due := int64(binary.BigEndian.Uint64(record.Key)); *rate > 0 && due >= t.countsFrom.Load() {
				t.delays[number] = append(t.delays[number], now-time.Duration(due))
			}
		})
		t.consumedSum.Add(sum)
		t.consumed.Add(count)
	}
}

// awaitConsumers writes probes until each consumer reads its share of the partitions.
func (t *tally) awaitConsumers() {
	client := connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite())
	defer client.Close()
	for range time.Tick(250 * time.Millisecond) {
		var shares [1 + consumers]int
		var probes []*kgo.Record
		for partition := range t.readers {
			shares[t.readers[partition].Swap(0)]++
			probes = append(probes, &kgo.Record{Partition: int32(partition)})
		}
		if shares[0] == 0 && slices.Min(shares[1:]) == *partitions/consumers {
			return
		}
		check(client.ProduceSync(context.Background(), probes...).FirstErr())
	}
}

func (t *tally) produce(client *kgo.Client, serial int64, from, until time.Duration) {
	value := make([]byte, *valueBytes)
	_, err := rand.Read(value)
	check(err)
	stored := func(_ *kgo.Record, err error) { check(err) }
	for ; ; serial += producers {
		due := time.Since(origin)
		if *rate > 0 {
			// A producer that is held up must not hide the wait.
			due = from + time.Duration(serial)*time.Second/time.Duration(*rate)
			time.Sleep(due - time.Since(origin))
		}
		if due >= until {
			break
		}
		key := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, keyBytes), uint64(due)), uint64(serial))
		client.Produce(context.Background(), &kgo.Record{Key: key, Value: value}, stored)
		t.sent.Add(1)
		t.sentSum.Add(serial)
	}
	check(client.Flush(context.Background()))
}

func main() {
	flag.Parse()
	// The clients share their cores with the broker.
	debug.SetGCPercent(400)
	t := &tally{readers: make([]atomic.Int32, *partitions)}
	time.AfterFunc(limit, func() { log.Fatalf("%d of %d records were consumed in %v", t.consumed.Load(), t.sent.Load(), limit) })
	for number := range consumers {
		go t.consume(number)
	}
	var clients []*kgo.Client
	for range producers {
		clients = append(clients, newProducer(t))
	}
	t.awaitConsumers()

	began := time.Since(origin)
	until := began + time.Duration(*seconds)*time.Second
	t.countsFrom.Store(int64(began + min(lead, (until-began)/2)))
	var writing sync.WaitGroup
	for number, client := range clients {
		writing.Go(func() { t.produce(client, int64(number), began, until) })
	}
	writing.Wait()
	for t.consumed.Load() < t.sent.Load() {
		time.Sleep(time.Millisecond)
	}
	result := float64(t.sent.Load()) * float64(*valueBytes) / 1e6 / (time.Since(origin) - began).Seconds()
	if t.consumedSum.Load() != t.sentSum.Load() {
		log.Fatal("the consumers have not read each record once")
	}
	if delays := slices.Concat(t.delays[:]...); *rate > 0 {
		slices.Sort(delays)
		result = delays[len(delays)*99/100].Seconds() * 1e3
	}
	fmt.Println(result, t.sent.Load(), t.batchBytes.Load())
}
