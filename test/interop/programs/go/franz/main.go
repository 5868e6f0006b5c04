// franz-go. Argument: the brokers.
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	. "interop/lines"
)

var client *kgo.Client
var admin *kadm.Client
var member *kgo.Client

func main() {
	client = connect()
	admin = kadm.NewClient(client)
	Serve(act)
}

func connect(options ...kgo.Opt) *kgo.Client {
	made, err := kgo.NewClient(append(withLogin(options), kgo.SeedBrokers(Servers...))...)
	if err != nil {
		panic(err)
	}
	return made
}

func act(ctx context.Context, asked Request) (any, error) {
	topic, group := asked.Topic, asked.Group
	switch asked.Action {
	case "produce":
		return produce(ctx, asked)
	case "guessVersion":
		found, err := admin.ApiVersions(ctx)
		if err != nil {
			return nil, err
		}
		return found.Sorted()[0].VersionGuess(), nil
	case "purgeTopic":
		for _, producer := range producers {
			producer.PurgeTopicsFromClient(topic)
		}
		return nil, nil
	case "beginTransaction":
		return nil, beginTransaction(ctx, asked)
	case "endTransaction":
		return nil, transactional[asked.ID].EndTransaction(ctx, kgo.TransactionEndTry(asked.Commits))
	case "consumeInTransaction":
		return consumeInTransaction(ctx, asked)
	case "openTransactions":
		found, err := admin.ListTransactions(ctx, nil, []string{"Ongoing"})
		return append([]string{}, found.TransactionalIDs()...), err
	case "describeTransaction":
		return describeTransaction(ctx, asked.ID)
	case "read":
		return read(ctx, asked)
	case "offsetAt":
		found, err := admin.ListOffsetsAfterMilli(ctx, asked.Timestamp, topic)
		at, _ := found.Lookup(topic, asked.Partition)
		return at.Offset, err
	case "join":
		return nil, join(asked)
	case "poll":
		return poll(ctx, asked.Ms)
	case "leave":
		defer member.Close()
		return nil, member.CommitUncommittedOffsets(ctx)
	case "createTopic":
		_, err := admin.CreateTopic(ctx, asked.Partitions, asked.Replicas, asked.Config, topic)
		return nil, err
	case "describeTopic":
		found, err := admin.ListTopics(ctx, topic)
		if err != nil {
			return nil, err
		}
		partitions := []map[string]any{}
		for _, each := range found[topic].Partitions.Sorted() {
			partitions = append(partitions, map[string]any{
				"partition": each.Partition, "leader": each.Leader, "replicas": each.Replicas,
			})
		}
		return partitions, nil
	case "topics":
		found, err := admin.ListTopics(ctx)
		return found.Names(), err
	case "addPartitions":
		found, err := admin.UpdatePartitions(ctx, int(asked.Partitions), topic)
		if err == nil {
			err = found.Error()
		}
		return nil, err
	case "setConfig":
		changes := []kadm.AlterConfig{}
		for name, value := range asked.Config {
			changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: value})
		}
		found, err := admin.AlterTopicConfigs(ctx, changes, topic)
		if err == nil {
			err = found[0].Err
		}
		return nil, err
	case "getConfig":
		found, err := admin.DescribeTopicConfigs(ctx, topic)
		if err != nil {
			return nil, err
		}
		config := map[string]string{}
		for _, each := range found[0].Configs {
			config[each.Key] = each.MaybeValue()
		}
		return config, found[0].Err
	case "deleteRecords":
		offsets := kadm.Offsets{}
		offsets.AddOffset(topic, asked.Partition, asked.Offset, -1)
		found, err := admin.DeleteRecords(ctx, offsets)
		if err == nil {
			err = found.Error()
		}
		return nil, err
	case "deleteTopic":
		_, err := admin.DeleteTopic(ctx, topic)
		return nil, err
	case "groups":
		found, err := admin.ListGroups(ctx)
		return found.Groups(), err
	case "describeGroup":
		found, err := admin.DescribeGroups(ctx, group)
		if err != nil {
			return nil, err
		}
		return map[string]any{"state": found[group].State, "members": len(found[group].Members)}, nil
	case "committed":
		found, err := admin.FetchOffsets(ctx, group)
		offsets := map[int32]int64{}
		for partition, each := range found[topic] {
			offsets[partition] = each.At
		}
		return offsets, err
	case "deleteGroup":
		_, err := admin.DeleteGroup(ctx, group)
		return nil, err
	}
	return nil, fmt.Errorf("unknown action %s", asked.Action)
}

var producers = map[string]*kgo.Client{}

var codecs = map[string]kgo.CompressionCodec{
	"":       kgo.NoCompression(),
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func produce(ctx context.Context, asked Request) ([]int64, error) {
	kind := fmt.Sprint(asked.Compression, asked.Idempotent)
	producer := producers[kind]
	if producer == nil {
		options := []kgo.Opt{
			kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(codecs[asked.Compression]),
		}
		if !asked.Idempotent {
			options = append(options, kgo.DisableIdempotentWrite())
		}
		producer = connect(options...)
		producers[kind] = producer
	}
	return send(ctx, producer, asked)
}

func send(ctx context.Context, producer *kgo.Client, asked Request) ([]int64, error) {
	records := []*kgo.Record{}
	for _, each := range asked.Records {
		made := kgo.Record{
			Topic: asked.Topic, Partition: each.Partition, Key: BytesOf(each.Key), Value: BytesOf(each.Value),
		}
		if each.Timestamp != 0 {
			made.Timestamp = time.UnixMilli(each.Timestamp)
		}
		for _, pair := range each.Headers {
			made.Headers = append(made.Headers, kgo.RecordHeader{Key: *pair[0], Value: BytesOf(pair[1])})
		}
		records = append(records, &made)
	}
	err := producer.ProduceSync(ctx, records...).FirstErr()
	offsets := []int64{}
	for _, each := range records {
		offsets = append(offsets, each.Offset)
	}
	return offsets, err
}

func read(ctx context.Context, asked Request) ([]Record, error) {
	place := map[string]map[int32]kgo.Offset{
		asked.Topic: {asked.Partition: kgo.NewOffset().At(asked.Offset)},
	}
	reader := connect(kgo.ConsumePartitions(place), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer reader.Close()
	records := []Record{}
	for len(records) < asked.Count {
		fetches := reader.PollRecords(ctx, asked.Count-len(records))
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		records = append(records, recordsOf(fetches)...)
	}
	return records, nil
}

var (
	owned  []int32
	owning sync.Mutex
)

func join(asked Request) error {
	options := []kgo.Opt{
		kgo.ConsumerGroup(asked.Group), kgo.ConsumeTopics(asked.Topic), kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.SessionTimeout(6 * time.Second), kgo.HeartbeatInterval(500 * time.Millisecond),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, come map[string][]int32) {
			change(func() { owned = append(owned, come[asked.Topic]...) })
		}),
		kgo.OnPartitionsRevoked(lose(asked.Topic)),
		kgo.OnPartitionsLost(lose(asked.Topic)),
	}
	if asked.Protocol == "eager" {
		options = append(options, kgo.Balancers(kgo.RangeBalancer()))
	}
	member = connect(options...)
	return nil
}

func lose(topic string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, gone map[string][]int32) {
		change(func() {
			owned = slices.DeleteFunc(owned, func(each int32) bool { return slices.Contains(gone[topic], each) })
		})
	}
}

func change(how func()) {
	owning.Lock()
	defer owning.Unlock()
	how()
}

func poll(ctx context.Context, ms int) (any, error) {
	// What the last answer had is processed. If the partition is gone, its new member reads it again.
	if err := member.CommitUncommittedOffsets(ctx); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	short, stop := context.WithTimeout(ctx, time.Duration(ms)*time.Millisecond)
	defer stop()
	fetches := member.PollRecords(short, 500)
	var partitions []int32
	change(func() { partitions = slices.Clone(owned) })
	if partitions == nil {
		partitions = []int32{}
	}
	return map[string]any{"records": recordsOf(fetches), "partitions": partitions}, nil
}

func recordsOf(fetches kgo.Fetches) []Record {
	records := []Record{}
	for _, each := range fetches.Records() {
		read := Record{
			Partition: each.Partition, Offset: each.Offset, Timestamp: each.Timestamp.UnixMilli(),
			Key: TextOf(each.Key), Value: TextOf(each.Value), Headers: []*Header{},
		}
		for _, pair := range each.Headers {
			read.Headers = append(read.Headers, &Header{&pair.Key, TextOf(pair.Value)})
		}
		records = append(records, read)
	}
	return records
}
