// sarama, in the version of go.mod or of sarama-1.43.mod. Argument: the brokers.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/IBM/sarama"
	. "interop/lines"
)

func main() {
	sarama.Logger = log.New(os.Stderr, "", log.Lmicroseconds)
	Serve(act)
}

func newConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Group.Session.Timeout = 6 * time.Second
	config.Consumer.Group.Heartbeat.Interval = 500 * time.Millisecond
	config.Consumer.Retry.Backoff = 100 * time.Millisecond
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	// By default it gives up after 300 ms.
	config.Producer.Retry.Max = 300
	addLogin(config)
	return config
}

func act(_ context.Context, asked Request) (any, error) {
	switch asked.Action {
	case "produce":
		return produce(asked)
	case "beginTransaction":
		return nil, beginTransaction(asked)
	case "endTransaction":
		return nil, endTransaction(asked)
	case "consumeInTransaction":
		return consumeInTransaction(asked)
	case "read":
		return read(asked)
	case "join":
		return nil, join(asked)
	case "poll":
		return poll(asked.Ms), nil
	case "leave":
		return nil, leave()
	}
	client, err := sarama.NewClient(Servers, newConfig())
	if err != nil {
		return nil, err
	}
	defer client.Close()
	if asked.Action == "offsetAt" {
		return client.GetOffset(asked.Topic, asked.Partition, asked.Timestamp)
	}
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return nil, err
	}
	return manage(admin, asked)
}

func manage(admin sarama.ClusterAdmin, asked Request) (any, error) {
	topic, group := asked.Topic, asked.Group
	switch asked.Action {
	case "createTopic":
		return nil, admin.CreateTopic(topic, &sarama.TopicDetail{
			NumPartitions: asked.Partitions, ReplicationFactor: asked.Replicas, ConfigEntries: asked.Config,
		}, false)
	case "describeTopic":
		found, err := admin.DescribeTopics([]string{topic})
		if err != nil {
			return nil, err
		}
		partitions := make([]any, len(found[0].Partitions))
		for _, each := range found[0].Partitions {
			partitions[each.ID] = map[string]any{"partition": each.ID, "leader": each.Leader, "replicas": each.Replicas}
		}
		return partitions, nil
	case "topics":
		found, err := admin.ListTopics()
		return slices.Collect(maps.Keys(found)), err
	case "addPartitions":
		return nil, admin.CreatePartitions(topic, asked.Partitions, nil, false)
	case "setConfig":
		return nil, admin.AlterConfig(sarama.TopicResource, topic, asked.Config, false)
	case "getConfig":
		found, err := admin.DescribeConfig(sarama.ConfigResource{Type: sarama.TopicResource, Name: topic})
		config := map[string]string{}
		for _, each := range found {
			config[each.Name] = each.Value
		}
		return config, err
	case "deleteRecords":
		return nil, admin.DeleteRecords(topic, map[int32]int64{asked.Partition: asked.Offset})
	case "deleteTopic":
		return nil, admin.DeleteTopic(topic)
	case "groups":
		found, err := admin.ListConsumerGroups()
		return slices.Collect(maps.Keys(found)), err
	case "describeGroup":
		found, err := admin.DescribeConsumerGroups([]string{group})
		if err != nil {
			return nil, err
		}
		return map[string]any{"state": found[0].State, "members": len(found[0].Members)}, nil
	case "committed":
		found, err := admin.ListConsumerGroupOffsets(group, nil)
		if err != nil {
			return nil, err
		}
		offsets := map[int32]int64{}
		for partition, each := range found.Blocks[topic] {
			offsets[partition] = each.Offset
		}
		return offsets, nil
	case "deleteGroup":
		return nil, admin.DeleteConsumerGroup(group)
	}
	return nil, fmt.Errorf("unknown action %s", asked.Action)
}

var producers = map[string]sarama.SyncProducer{}

func producerFor(asked Request) (sarama.SyncProducer, error) {
	kind := cmp.Or(asked.ID, fmt.Sprint(asked.Compression, asked.Idempotent))
	if producer := producers[kind]; producer != nil {
		return producer, nil
	}
	config := newConfig()
	config.Net.MaxOpenRequests = 1
	// By default it only waits for the leader, but the cases need committed records.
	config.Producer.RequiredAcks = sarama.WaitForAll
	if asked.Idempotent || asked.ID != "" {
		config.Producer.Idempotent = true
		config.Producer.Transaction.ID = asked.ID
	} else {
		// What most programs use.
		config.Version = sarama.DefaultVersion
	}
	if err := config.Producer.Compression.UnmarshalText([]byte(cmp.Or(asked.Compression, "none"))); err != nil {
		return nil, err
	}
	producer, err := sarama.NewSyncProducer(Servers, config)
	if err == nil {
		producers[kind] = producer
	}
	return producer, err
}

func produce(asked Request) ([]int64, error) {
	producer, err := producerFor(asked)
	if err != nil {
		return nil, err
	}
	messages := []*sarama.ProducerMessage{}
	for _, each := range asked.Records {
		made := sarama.ProducerMessage{
			Topic: asked.Topic, Partition: each.Partition,
			Key: sarama.ByteEncoder(BytesOf(each.Key)), Value: sarama.ByteEncoder(BytesOf(each.Value)),
		}
		if each.Timestamp != 0 {
			made.Timestamp = time.UnixMilli(each.Timestamp)
		}
		for _, pair := range each.Headers {
			made.Headers = append(made.Headers, sarama.RecordHeader{Key: []byte(*pair[0]), Value: BytesOf(pair[1])})
		}
		messages = append(messages, &made)
	}
	if failed, is := producer.SendMessages(messages).(sarama.ProducerErrors); is {
		return nil, failed[0]
	}
	offsets := []int64{}
	for _, each := range messages {
		offsets = append(offsets, each.Offset)
	}
	return offsets, nil
}

func beginTransaction(asked Request) error {
	producer, err := producerFor(asked)
	if err == nil {
		err = producer.BeginTxn()
	}
	if err == nil {
		_, err = produce(asked)
	}
	return err
}

func endTransaction(asked Request) error {
	if asked.Commits {
		return producers[asked.ID].CommitTxn()
	}
	return producers[asked.ID].AbortTxn()
}

func consumeInTransaction(asked Request) (any, error) {
	if err := join(asked); err != nil {
		return nil, err
	}
	var ends map[int32]int64
	for attempt := 0; attempt < 600 && len(ends) == 0; attempt++ {
		_, ends = inbox.Poll(100)
	}
	defer leave()
	// It sends no offsets in a transaction without records.
	asked.Records = []Record{{}}
	if err := beginTransaction(asked); err != nil {
		return nil, err
	}
	last := sarama.ConsumerMessage{Topic: asked.Topic, Offset: ends[0] - 1}
	if err := producers[asked.ID].AddMessageToTxn(&last, asked.Group, nil); err != nil {
		return nil, err
	}
	return last.Offset, endTransaction(asked)
}

func read(asked Request) ([]Record, error) {
	consumer, err := sarama.NewConsumer(Servers, newConfig())
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(asked.Topic, asked.Partition, asked.Offset)
	if err != nil {
		return nil, err
	}
	defer partition.AsyncClose()
	records := []Record{}
	for len(records) < asked.Count {
		records = append(records, recordOf(<-partition.Messages()))
	}
	return records, nil
}

func recordOf(message *sarama.ConsumerMessage) Record {
	record := Record{
		Partition: message.Partition, Offset: message.Offset, Timestamp: message.Timestamp.UnixMilli(),
		Key: TextOf(message.Key), Value: TextOf(message.Value), Headers: []*Header{},
	}
	for _, pair := range message.Headers {
		record.Headers = append(record.Headers, &Header{TextOf(pair.Key), TextOf(pair.Value)})
	}
	return record
}
