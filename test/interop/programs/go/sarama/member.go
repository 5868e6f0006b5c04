package main

import (
	"context"
	"sync/atomic"

	"github.com/IBM/sarama"
	. "interop/lines"
)

var (
	inbox   Inbox
	topic   string
	session atomic.Pointer[sarama.ConsumerGroupSession]
	// The ends of what the last poll has returned.
	polled map[int32]int64
	leave  func() error
)

func join(asked Request) error {
	group, err := sarama.NewConsumerGroup(Servers, asked.Group, newConfig())
	if err != nil {
		return err
	}
	topic = asked.Topic
	// The last member may have read more before it left.
	inbox.Poll(0)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan bool)
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			sarama.Logger.Println(group.Consume(ctx, []string{topic}, handler{}))
		}
	}()
	leave = func() error {
		mark()
		stop()
		<-ended
		return group.Close()
	}
	return nil
}

func poll(ms int) (answer any) {
	mark()
	answer, polled = inbox.Poll(ms)
	return answer
}

// What the last answer had is processed. It is committed each second, and at the end of the session.
func mark() {
	for partition, end := range polled {
		(*session.Load()).MarkOffset(topic, partition, end, "")
	}
}

type handler struct{}

func (handler) Setup(begun sarama.ConsumerGroupSession) error {
	session.Store(&begun)
	inbox.Assign(begun.Claims()[topic])
	return nil
}

func (handler) Cleanup(sarama.ConsumerGroupSession) error {
	inbox.Assign(nil)
	return nil
}

func (handler) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		inbox.Add(recordOf(message))
	}
	return nil
}
