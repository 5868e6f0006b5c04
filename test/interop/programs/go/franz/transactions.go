package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	. "interop/lines"
)

var transactional = map[string]*kgo.Client{}

func beginTransaction(ctx context.Context, asked Request) error {
	producer := transactional[asked.ID]
	if producer == nil {
		producer = connect(kgo.TransactionalID(asked.ID), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		transactional[asked.ID] = producer
	}
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	_, err := send(ctx, producer, asked)
	return err
}

func consumeInTransaction(ctx context.Context, asked Request) (any, error) {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(Servers...), kgo.TransactionalID(asked.ID),
		kgo.ConsumerGroup(asked.Group), kgo.ConsumeTopics(asked.Topic),
	)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	fetches := session.PollRecords(ctx, 1)
	if err := fetches.Err(); err != nil {
		return nil, err
	}
	if err := session.Begin(); err != nil {
		return nil, err
	}
	_, err = session.End(ctx, kgo.TransactionEndTry(asked.Commits))
	return fetches.Records()[0].Offset, err
}

func describeTransaction(ctx context.Context, id string) (any, error) {
	found, err := admin.DescribeTransactions(ctx, id)
	partitions := []string{}
	found[id].Topics.Each(func(topic string, partition int32) {
		partitions = append(partitions, fmt.Sprintf("%s-%d", topic, partition))
	})
	return map[string]any{"state": found[id].State, "partitions": partitions}, err
}
