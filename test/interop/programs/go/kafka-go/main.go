// kafka-go. Argument: the brokers.
package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/segmentio/kafka-go"
	. "interop/lines"
)

func main() {
	Serve(act)
}

func act(ctx context.Context, asked Request) (any, error) {
	client := kafka.Client{Addr: kafka.TCP(Servers...), Transport: &kafka.Transport{}}
	switch asked.Action {
	case "produce":
		return nil, produce(ctx, asked)
	case "read":
		return read(ctx, asked)
	case "offsetAt":
		wanted := []kafka.OffsetRequest{{Partition: int(asked.Partition), Timestamp: asked.Timestamp}}
		found, err := client.ListOffsets(ctx, &kafka.ListOffsetsRequest{
			Topics: map[string][]kafka.OffsetRequest{asked.Topic: wanted},
		})
		if err != nil {
			return nil, err
		}
		for offset := range found.Topics[asked.Topic][0].Offsets {
			return offset, nil
		}
		return nil, found.Topics[asked.Topic][0].Error
	case "topics":
		found, err := client.Metadata(ctx, &kafka.MetadataRequest{})
		if err != nil {
			return nil, err
		}
		names := []string{}
		for _, each := range found.Topics {
			names = append(names, each.Name)
		}
		return names, nil
	case "describeTopic":
		found, err := client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{asked.Topic}})
		if err != nil {
			return nil, err
		}
		partitions := make([]any, len(found.Topics[0].Partitions))
		for _, each := range found.Topics[0].Partitions {
			replicas := []int{}
			for _, replica := range each.Replicas {
				replicas = append(replicas, replica.ID)
			}
			partitions[each.ID] = map[string]any{"partition": each.ID, "leader": each.Leader.ID, "replicas": replicas}
		}
		return partitions, nil
	case "join":
		return nil, join(asked)
	case "poll":
		commit()
		var answer any
		answer, polled = inbox.Poll(asked.Ms)
		return answer, nil
	case "leave":
		commit()
		return nil, group.Close()
	}
	return nil, fmt.Errorf("unknown action %s", asked.Action)
}

func produce(ctx context.Context, asked Request) error {
	writer := kafka.Writer{
		Addr: kafka.TCP(Servers...), Transport: &kafka.Transport{}, Topic: asked.Topic,
		RequiredAcks: kafka.RequireAll, BatchTimeout: 10 * time.Millisecond,
		Balancer: kafka.BalancerFunc(func(message kafka.Message, _ ...int) int { return message.Partition }),
	}
	defer writer.Close()
	if err := writer.Compression.UnmarshalText([]byte(cmp.Or(asked.Compression, "none"))); err != nil {
		return err
	}
	messages := []kafka.Message{}
	for _, each := range asked.Records {
		made := kafka.Message{Partition: int(each.Partition), Key: BytesOf(each.Key), Value: BytesOf(each.Value)}
		if each.Timestamp != 0 {
			made.Time = time.UnixMilli(each.Timestamp)
		}
		for _, pair := range each.Headers {
			made.Headers = append(made.Headers, kafka.Header{Key: *pair[0], Value: BytesOf(pair[1])})
		}
		messages = append(messages, made)
	}
	return writer.WriteMessages(ctx, messages...)
}

func readerOf(topic string, partition int, offset int64) *kafka.Reader {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: Servers, Topic: topic, Partition: partition, MaxWait: 500 * time.Millisecond,
	})
	if err := reader.SetOffset(offset); err != nil {
		panic(err)
	}
	return reader
}

func read(ctx context.Context, asked Request) ([]Record, error) {
	reader := readerOf(asked.Topic, int(asked.Partition), asked.Offset)
	defer reader.Close()
	records := []Record{}
	for len(records) < asked.Count {
		message, err := reader.ReadMessage(ctx)
		if err != nil {
			return nil, err
		}
		records = append(records, recordOf(message))
	}
	return records, nil
}

var (
	inbox      Inbox
	topic      string
	group      *kafka.ConsumerGroup
	generation atomic.Pointer[kafka.Generation]
	// The ends of what the last poll has returned.
	polled map[int32]int64
)

// A Reader with a group works like this, but does not tell its partitions.
func join(asked Request) (err error) {
	topic = asked.Topic
	group, err = kafka.NewConsumerGroup(kafka.ConsumerGroupConfig{
		ID: asked.Group, Brokers: Servers, Topics: []string{topic}, JoinGroupBackoff: 200 * time.Millisecond,
		SessionTimeout: 6 * time.Second, HeartbeatInterval: 500 * time.Millisecond,
	})
	go func() {
		for {
			next, err := group.Next(context.Background())
			if err == kafka.ErrGroupClosed {
				return
			} else if err == nil {
				consume(next)
			}
		}
	}()
	return err
}

func consume(next *kafka.Generation) {
	generation.Store(next)
	partitions := []int32{}
	for _, each := range next.Assignments[topic] {
		partitions = append(partitions, int32(each.ID))
		next.Start(func(ctx context.Context) {
			reader := readerOf(topic, each.ID, each.Offset)
			defer reader.Close()
			for ctx.Err() == nil {
				if message, err := reader.ReadMessage(ctx); err == nil {
					inbox.Add(recordOf(message))
				}
			}
		})
	}
	inbox.Assign(partitions)
}

// What the last answer had is processed. If the partition is gone, its new member reads it again.
func commit() {
	for partition, end := range polled {
		offsets := map[string]map[int]int64{topic: {int(partition): end}}
		if err := generation.Load().CommitOffsets(offsets); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
}

func recordOf(message kafka.Message) Record {
	record := Record{
		Partition: int32(message.Partition), Offset: message.Offset, Timestamp: message.Time.UnixMilli(),
		Key: TextOf(message.Key), Value: TextOf(message.Value), Headers: []*Header{},
	}
	for _, pair := range message.Headers {
		record.Headers = append(record.Headers, &Header{&pair.Key, TextOf(pair.Value)})
	}
	return record
}
