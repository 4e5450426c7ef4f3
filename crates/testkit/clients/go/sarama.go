package main

import (
	"context"
	"fmt"
	"log"
	"strconv"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

type withSarama struct{ arguments }

func (a withSarama) produce() {
	producer, err := sarama.NewSyncProducer(a.brokers, saramaConfig())
	check(err)
	defer producer.Close()
	for count := 0; a.running(); time.Sleep(pace) {
		for partition := int32(0); partition < partitions; partition++ {
			value := sarama.StringEncoder(strconv.Itoa(count))
			_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: a.topic, Partition: partition, Value: value})
			check(err)
			count++
		}
		fmt.Println(count)
	}
}

func (a withSarama) consume() {
	// When it loses its coordinator, sarama begins again at the committed offsets.
	var next [partitions]int64
	for ; a.running(); time.Sleep(pace) {
		log.Print(a.session(func(session sarama.ConsumerGroupSession, records []*sarama.ConsumerMessage) error {
			for _, record := range records {
				if record.Offset >= next[record.Partition] {
					fmt.Println(string(record.Value))
					next[record.Partition] = record.Offset + 1
				}
				session.MarkMessage(record, "")
			}
			return nil
		}))
	}
}

func (a withSarama) copy() {
	for ; a.running(); time.Sleep(pace) {
		log.Print(a.copyUntilError())
	}
}

// copyUntilError has a producer of its own, which ends the transaction of the previous one.
func (a withSarama) copyUntilError() error {
	config := saramaConfig()
	config.Producer.Transaction.ID = a.group
	producer, err := sarama.NewSyncProducer(a.brokers, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	abortFirst := false
	return a.session(func(_ sarama.ConsumerGroupSession, records []*sarama.ConsumerMessage) error {
		if abortFirst = !abortFirst; abortFirst {
			if err := a.transact(producer, records, producer.AbortTxn); err != nil {
				return err
			}
		}
		return a.transact(producer, records, producer.CommitTxn)
	})
}

func (a withSarama) transact(producer sarama.SyncProducer, records []*sarama.ConsumerMessage, end func() error) error {
	if err := producer.BeginTxn(); err != nil {
		return err
	}
	var copies []*sarama.ProducerMessage
	for _, record := range records {
		value := sarama.ByteEncoder(record.Value)
		copies = append(copies, &sarama.ProducerMessage{Topic: a.topic + "-copy", Partition: record.Partition, Value: value})
	}
	if err := producer.SendMessages(copies); err != nil {
		return err
	}
	if err := producer.AddMessageToTxn(records[len(records)-1], a.group, nil); err != nil {
		return err
	}
	return end()
}

func (a withSarama) write() {
	for number, codec := range codecs {
		config := saramaConfig()
		config.Producer.Compression = sarama.CompressionCodec(number)
		config.Producer.Flush.Messages, config.Producer.Flush.Frequency = sampleRecords, time.Second
		producer, err := sarama.NewSyncProducer(a.brokers, config)
		check(err)
		var records []*sarama.ProducerMessage
		for at := 0; at < sampleRecords; at++ {
			key, value := a.sample(codec, at)
			records = append(records, &sarama.ProducerMessage{
				Topic: a.topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value),
				Headers: []sarama.RecordHeader{{Key: []byte("codec"), Value: []byte(codec)}},
			})
		}
		check(producer.SendMessages(records))
		check(producer.Close())
	}
}

func (a withSarama) read() {
	consumer, err := sarama.NewConsumer(a.brokers, saramaConfig())
	check(err)
	partition, err := consumer.ConsumePartition(a.topic, 0, sarama.OffsetOldest)
	check(err)
	for record := range partition.Messages() {
		show(record.Offset, record.Key, record.Headers[0].Key, record.Headers[0].Value, record.Value)
		if string(record.Key) == "end" {
			return
		}
	}
}

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	readLogin().configureSarama(config)
	config.Version = sarama.MaxVersion
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	// By default it gives up before an election is over.
	config.Producer.Retry.Max = 600
	config.Metadata.Retry.Max = 100
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	return config
}

// handler takes records of one partition.
type handler func(sarama.ConsumerGroupSession, []*sarama.ConsumerMessage) error

// session is a member of the group for one generation, or until `handle` fails.
func (a withSarama) session(handle handler) error {
	group, err := sarama.NewConsumerGroup(a.brokers, a.group, saramaConfig())
	if err != nil {
		return err
	}
	defer group.Close()
	return group.Consume(context.Background(), []string{a.topic}, &member{arguments: a.arguments, handle: handle})
}

// member calls its handler for one partition at a time, and never after it has failed.
type member struct {
	arguments
	handle  handler
	turn    sync.Mutex
	failure error
}

func (*member) Setup(sarama.ConsumerGroupSession) error { return nil }

func (m *member) Cleanup(sarama.ConsumerGroupSession) error { return m.failure }

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for ; m.running() && session.Context().Err() == nil; time.Sleep(pace) {
		var records []*sarama.ConsumerMessage
		for len(claim.Messages()) > 0 {
			records = append(records, <-claim.Messages())
		}
		if err := m.handleInTurn(session, records); err != nil {
			return err
		}
	}
	return nil
}

func (m *member) handleInTurn(session sarama.ConsumerGroupSession, records []*sarama.ConsumerMessage) error {
	m.turn.Lock()
	defer m.turn.Unlock()
	if m.failure == nil && len(records) > 0 {
		m.failure = m.handle(session, records)
	}
	return m.failure
}

func init() {
	sarama.Logger = log.Default()
}
